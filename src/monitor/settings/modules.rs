//! The modules of the `/probe` endpoint, which is compatible with the Prometheus blackbox exporter.
//! A module is either one of the exporter's usual modules, or a check from cluster.yaml.

use std::time::Duration;

use quorate_probe::settings::expect::Expectation;
use quorate_probe::settings::probes::{HttpProbe, Probe, ProbeTarget, REDIRECTS_MAX, TcpProbe};
use quorate_probe::settings::secret::Secret;
use quorate_probe::settings::transport::Transport;
use quorate_probe::settings::url::Url;
use quorate_settings::host_port::HostPort;

use super::{Check, Monitoring};

/// The time limit of a built-in module.
const TIMEOUT: Duration = Duration::from_secs(10);
/// A dummy port for parsing the target of a ping as `HOST:PORT`. Only the host is used, because
/// ping has no ports.
const UNUSED_PORT: u16 = 1;
const DNS_PORT: u16 = 53;

/// Returns a check that probes `target` as `module` specifies. If `module` names a configured check
/// and `target` is `None`, the check keeps its configured target. `hostname` selects one of several
/// sites at the target.
pub fn check(
    settings: Option<&Monitoring>,
    module: Option<&str>,
    target: Option<&str>,
    hostname: Option<&str>,
) -> Result<Check, String> {
    let module = module.unwrap_or("http_2xx");
    let Some(check) = settings.and_then(|settings| settings.check(module)) else {
        let mut probe = built_in(module, target.ok_or("the parameter `target` is missing")?)?;
        if let Some(hostname) = hostname {
            select_site(&mut probe, hostname)?;
        }
        return Ok(Check::new(module.into(), Some(probe), TIMEOUT));
    };

    let mut check = Check::clone(check);
    let probe = check.probe.as_mut().filter(|probe| is_on_network(&probe.target));
    let probe = probe.ok_or("only a check of a network target can be a module")?;
    probe.drop_implied_warnings();

    if let Some(target) = target {
        redirect(probe, target)?;
    }
    if let Some(hostname) = hostname {
        select_site(probe, hostname)?;
    }
    Ok(check)
}

fn is_on_network(target: &ProbeTarget) -> bool {
    use ProbeTarget::{Dns, Http, Ping, Tcp, Tls, Udp};
    matches!(target, Http(_) | Tcp(_) | Tls(_) | Ping(_) | Dns(_) | Udp(_))
}

/// Returns the probe of one of blackbox exporter's usual modules.
fn built_in(module: &str, target: &str) -> Result<Probe, String> {
    let mut expect = Expectation::default();
    let tcp = |has_tls| {
        address(target, None).map(|address| TcpProbe {
            address,
            has_tls,
            starttls: None,
            send: None,
        })
    };

    let target = match module {
        "http_2xx" | "http_post_2xx" => ProbeTarget::Http(Box::new(HttpProbe {
            url: url(target)?,
            method: if module == "http_2xx" { "GET" } else { "POST" }.into(),
            headers: Vec::new(),
            body: None,
            basic: None,
            bearer: None,
            redirects: REDIRECTS_MAX,
            stays_on_host: false,
        })),
        "tcp_connect" => ProbeTarget::Tcp(tcp(false)?),
        "tls_connect" => ProbeTarget::Tls(tcp(true)?),
        "ssh_banner" => {
            expect.body.push("SSH-2.0-".into());
            ProbeTarget::Tcp(tcp(false)?)
        }
        "icmp" => ProbeTarget::Ping(address(target, Some(UNUSED_PORT))?.host),
        _ => {
            return Err("unknown module: use http_2xx, http_post_2xx, tcp_connect, tls_connect, \
                        ssh_banner, icmp, or the name of a check"
                .into());
        }
    };

    Ok(Probe {
        target,
        transport: Transport::default(),
        expect,
        expires_in: None,
        has_default_expiry: false,
        is_inverted: false,
        warning: None,
    })
}

/// Points `probe` at `target` instead of its configured target.
#[expect(clippy::wildcard_enum_match_arm, reason = "any other kind keeps its own target")]
fn redirect(probe: &mut Probe, target: &str) -> Result<(), String> {
    if has_secret(probe) {
        return Err(refusal("target"));
    }

    match &mut probe.target {
        ProbeTarget::Http(http) => http.url = url(target)?,
        ProbeTarget::Tcp(tcp) | ProbeTarget::Tls(tcp) => {
            tcp.address = address(target, Some(tcp.address.port))?;
        }
        ProbeTarget::Ping(host) => *host = address(target, Some(UNUSED_PORT))?.host,
        // As in blackbox exporter, the target is the name server.
        ProbeTarget::Dns(dns) => dns.server = Some(address(target, Some(DNS_PORT))?),
        _ => return Err(refusal("target")),
    }
    Ok(())
}

/// Makes `probe` ask for the site `hostname`, which may have a port.
///
/// Blackbox exporter sends that name as `Host` and as the TLS server name in its HTTP prober, and as
/// the server name in its TCP prober. Its other probers ignore the name (`Handler` in
/// prober/handler.go, and `ProbeHTTP` in prober/http.go).
#[expect(clippy::wildcard_enum_match_arm, reason = "no other kind sends the name of a site")]
fn select_site(probe: &mut Probe, hostname: &str) -> Result<(), String> {
    let own_host = match &probe.target {
        ProbeTarget::Http(http) => &http.url.host,
        ProbeTarget::Tcp(tcp) | ProbeTarget::Tls(tcp) if tcp.has_tls || tcp.starttls.is_some() => {
            &tcp.address.host
        }
        _ => return Ok(()),
    };

    // The parser for URLs alone would also accept a path or a login.
    let invalid = "invalid hostname: expected HOST or HOST:PORT";
    if HostPort::parse(hostname, Some(UNUSED_PORT)).is_err() {
        return Err(invalid.to_owned());
    }
    let site = Url::parse(&format!("http://{hostname}")).map_err(|_| invalid)?;

    if has_secret(probe) {
        let own_site = match host_header(probe) {
            Some(Secret::Value(own)) => url(own)?.host,
            Some(Secret::File(_)) => return Err(refusal("hostname")),
            None => probe.transport.sni.as_ref().unwrap_or(own_host).clone(),
        };
        return if own_site == site.host { Ok(()) } else { Err(refusal("hostname")) };
    }

    if let ProbeTarget::Http(http) = &mut probe.target {
        http.headers.push(("Host".into(), Secret::Value(site.authority())));
    }
    probe.transport.sni = Some(site.host);
    Ok(())
}

fn host_header(probe: &Probe) -> Option<&Secret> {
    let ProbeTarget::Http(http) = &probe.target else { return None };
    http.headers.iter().find(|(name, _)| name.eq_ignore_ascii_case("host")).map(|(_, value)| value)
}

/// Returns whether `probe` sends anything that may be a secret, such as a header or a password. A
/// secret may go only to the configured target, under its configured name.
///
/// The struct patterns below deliberately list every field. Adding a field then causes a compile
/// error here, which forces a decision on whether the field may hold a secret.
#[expect(clippy::wildcard_enum_match_arm, reason = "any other kind may send a secret")]
fn has_secret(probe: &Probe) -> bool {
    let sends_secret = match &probe.target {
        ProbeTarget::Http(http) => {
            let HttpProbe {
                headers,
                body,
                basic,
                bearer,
                url: _,
                method: _,
                redirects: _,
                stays_on_host: _,
            } = &**http;
            !headers.is_empty() || body.is_some() || basic.is_some() || bearer.is_some()
        }
        ProbeTarget::Tcp(tcp) | ProbeTarget::Tls(tcp) => {
            let TcpProbe { send, address: _, has_tls: _, starttls: _ } = tcp;
            send.is_some()
        }
        ProbeTarget::Ping(_) | ProbeTarget::Dns(_) => false,
        _ => true,
    };
    sends_secret || probe.transport.identity().is_some()
}

/// Returns the error for a `parameter` that would send the secrets of a check elsewhere.
fn refusal(parameter: &str) -> String {
    format!(
        "this check has credentials, `headers`, `body` or `send`, which go to its own target only: \
         leave out `{parameter}`, or use another module"
    )
}

/// Parses `target` as a URL. The default scheme is HTTP, as in blackbox exporter.
fn url(target: &str) -> Result<Url, String> {
    let scheme = if target.contains("://") { "" } else { "http://" };
    Url::parse(&format!("{scheme}{target}")).map_err(|why| format!("invalid target: {why}"))
}

/// Parses `target` as `HOST:PORT`. `port` is the default if `target` has no port.
fn address(target: &str, port: Option<u16>) -> Result<HostPort, String> {
    HostPort::parse(target, port).map_err(|why| format!("invalid target: {why}"))
}
