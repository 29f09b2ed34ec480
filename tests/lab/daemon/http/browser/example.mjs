// Made-up checks with a history, which a page gets in place of those of its cluster.

const DAY = 86400e3;
const SERVICES = [
  ['Web', 'Storefront', 'http', 'https://shop.example.net/health'],
  ['Web', 'Checkout', 'http', 'https://shop.example.net/checkout'],
  ['Web', 'API', 'http', 'https://api.example.net/v1/ping'],
  ['Web', 'Certificate', 'tls', 'shop.example.net:443'],
  ['Data', 'PostgreSQL', 'tcp', 'db.example.net:5432'],
  ['Data', 'Redis', 'tcp', 'cache.example.net:6379'],
  ['Data', 'Nightly backup', 'beat', ''],
  ['Office', 'Router', 'ping', '192.0.2.1'],
  ['Office', 'Mail', 'tcp', 'mail.example.net:587'],
  ['Office', 'Name server', 'dns', 'example.net'],
];
const UNUSUAL = {
  1: { state: 'down', reason: 'HTTP 502 Bad Gateway', since_ms: 260e3, down_at: ['a', 'b', 'c'], up_at: [], latency_us: null, incident: 1 },
  3: { state: 'warning', reason: 'the certificate expires in 9 days', since_ms: 5 * DAY },
  8: { state: 'down', planned: true, silenced_until: new Date(Date.now() + 3600e3), since_ms: 600e3, latency_us: null },
};

function check(index) {
  const [group, name, kind, target] = SERVICES[index % SERVICES.length], site = Math.floor(index / SERVICES.length);
  return {
    name: site ? `${name} ${site + 1}` : name, group, kind, target, node: null, state: 'up', incident: null,
    since: new Date(Date.now() - 260e3), since_ms: (3 + index * 7 % 40) * DAY, up_at: ['a', 'b', 'c'], down_at: [], unknown_at: [],
    latency_us: kind === 'beat' ? null : { http: 84e3, tls: 31e3 }[kind] ?? 900 + 700 * (index % 7),
    uptime_24h_ppm: 997e3, uptime_30d_ppm: 999_800, ...UNUSUAL[index],
  };
}

/** The downtime of each of `length` days. */
export const downtimes = (index, length) => Array.from({ length }, (_, day) => {
  const dice = Math.abs(Math.sin(index * 977 + day * 131) * 1e4) % 1;
  return dice < 0.004 ? 5400e3 : dice < 0.02 ? 180e3 : 0;
});

export async function showExample(page, count) {
  const checks = Array.from({ length: count }, (_, index) => check(index));
  const series = checks.map(({ name }, index) => {
    const down_ms = downtimes(index, 90), sum = down_ms.reduce((one, other) => one + other);
    return { name, node: null, down_ms, latency_us: [], uptime_ppm: Math.floor(1e6 - sum / (90 * DAY) * 1e6) };
  });
  await page.route(/\/checks$/, route => route.fulfill({ json: { master: 'a', isolated: [], checks } }));
  await page.route(/\/uptime\?step=\w+$/, route => route.fulfill({ json: { time: new Date(), step_ms: DAY, checks: series } }));
  await page.reload();
}
