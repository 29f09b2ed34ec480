"""The ways in which all targets are healthy or broken."""

from dataclasses import dataclass


@dataclass(frozen=True)
class Situation:
    name: str
    # These replace the healthy answer.
    status: int | None = None
    body: str | None = None
    rcode: int = 0
    redirects: int = 0
    delay_s: float = 0
    # Negative for a certificate that has expired.
    certificate_days: int = 800
    # No port is open, no ping is answered, and a web server hangs up.
    is_dead: bool = False


SERVFAIL, NXDOMAIN, REFUSED = 2, 3, 5
HEALTHY = Situation("healthy")
DEAD = Situation("dead", rcode=REFUSED, is_dead=True)
OTHERS = [
    Situation("status 503", status=503, rcode=SERVFAIL),
    Situation("status 202", status=202),
    Situation("status 404", status=404, rcode=NXDOMAIN),
    Situation("one redirect", redirects=1),
    Situation("other text", body="<h1>Welcome</h1>"),
    Situation("other JSON", body='{"other": 1}'),
    Situation("empty answer", body=""),
    Situation("expired certificate", certificate_days=-1),
    Situation("expiring certificate", certificate_days=1),
    Situation("slow", delay_s=3.5),
    # It comes last, since its many handshakes can leave the mocks with a backlog.
    Situation("12 redirects", redirects=12),
]
