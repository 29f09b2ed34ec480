# An application with a SQLite file: /usr/local/share/doc/quorate/file-state.md
# Replace the unit `shop`, the user `shop` and the path of the database with yours.
run:
  # Steps stop in reverse, so the last copy follows the application's stop.
  - start: [/usr/local/bin/quorate-sqlite, start, /var/lib/shop/shop.db]
    stop: [/usr/local/bin/quorate-sqlite, stop, /var/lib/shop/shop.db]
    user: shop
  - unit: shop
health: {command: [/usr/local/bin/quorate-sqlite, health, /var/lib/shop/shop.db], user: shop, every: 5s, timeout: 10s, rises: 1}
check:
  - {command: [/usr/local/bin/quorate-sqlite, nodes, /var/lib/shop/shop.db], every: 5s, timeout: 10s, fails: 6, on_fail: alert}
  - {command: [/usr/local/bin/quorate-sqlite, send, /var/lib/shop/shop.db], user: shop, every: 10s, timeout: 2m, fails: 4, rises: 1, on_fail: alert}
position: {command: [/usr/local/bin/quorate-sqlite, position, /var/lib/shop/shop.db], user: shop, interval: 1s, timeout: 10s}
