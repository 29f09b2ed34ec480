//! Converts a notification of uptime-kuma into a contact (server/notification-providers).

use quorate_settings::yaml_edit::YamlValue;

use super::liquid;
use crate::conversion::Drafted;
use crate::draft::EntryDraft;
use crate::foreign::{Foreign, is_among};
use crate::providers::{self, Renaming};

/// The providers that can be converted just by renaming their settings.
const PROVIDERS: [Renaming; 7] = [
    ("slack", "slack", "url=slackwebhookURL", ""),
    ("mattermost", "slack", "url=mattermostWebhookUrl", ""),
    ("rocket.chat", "slack", "url=rocketwebhookURL", ""),
    ("teams", "teams", "url=webhookUrl", ""),
    (
        "telegram",
        "telegram",
        "token=telegramBotToken chat=telegramChatID topic=telegramMessageThreadID \
         server=telegramServerUrl",
        "",
    ),
    ("matrix", "matrix", "server=homeserverUrl room=internalRoomId token=accessToken", ""),
    ("gotify", "gotify", "server=gotifyserverurl token=gotifyapplicationToken", "gotifyPriority"),
];

/// The message templates of the providers. Each entry has the provider, its setting that enables
/// the template, its setting that holds the template, and the corresponding key of a contact.
const TEMPLATES: [[&str; 4]; 5] = [
    ["ntfy", "ntfyUseTemplate", "ntfyCustomTitle", "subject"],
    ["ntfy", "ntfyUseTemplate", "ntfyCustomMessage", "text"],
    ["slack", "slackUseTemplate", "slackTemplate", "text"],
    ["matrix", "matrixUseTemplate", "matrixTemplate", "text"],
    ["telegram", "telegramUseTemplate", "telegramTemplate", "text"],
];

/// A Liquid template for the default body of uptime-kuma's webhook, reduced to the fields that
/// quorate can provide.
const WEBHOOK_BODY: &str = concat!(
    r#"{"msg": "{{msg}}", {% if heartbeatJSON %}"heartbeat": {"status": {{heartbeatJSON.status}}, "#,
    r#""msg": "{{heartbeatJSON.msg}}", "time": "{{heartbeatJSON.time}}"}, "#,
    r#""monitor": {"name": "{{name}}", "url": "{{hostnameOrURL}}"}"#,
    r#"{% else %}"heartbeat": null, "monitor": null{% endif %} }"#,
);

pub(super) fn contact(config: &Foreign) -> Drafted {
    // Do not report these keys as unconverted. uptime-kuma stores `telegramServerUrl` in
    // notifications of every type, because Telegram is preselected in its settings form.
    config.ignore("id name applyExisting active userId telegramServerUrl");

    let provider = config.text("type");
    let mut contact = match provider {
        "smtp" => email(config),
        "ntfy" => ntfy(config),
        "webhook" => webhook(config),
        "discord" => discord(config)?,
        "pushover" => pushover(config),
        "PagerDuty" => pagerduty(config),
        other => providers::renamed(&PROVIDERS, other, config)?,
    };

    for [_, switch, theirs, ours] in TEMPLATES.iter().filter(|[name, ..]| *name == provider) {
        let template = config.text(theirs);
        liquid::set(&mut contact, ours, if config.is_on(switch) { template } else { "" });
    }
    if is_among(config.text("telegramTemplateParseMode"), "HTML MarkdownV2") && contact.has("text")
    {
        contact.note("the markup in its template is now shown as text");
    }

    if provider == "slack" && config.is_on("slackchannelnotify") {
        mention(&mut contact, "<!channel>");
    }
    Ok(contact)
}

/// Converts an SMTP notification. uptime-kuma's mailer, nodemailer, uses STARTTLS if the server
/// offers it. A contact either requires STARTTLS or never uses it, so the conversion has to choose.
fn email(config: &Foreign) -> EntryDraft {
    let host = config.text("smtpHost").trim();
    let is_secure = config.is_on("smtpSecure");
    let port = config.text_or("smtpPort", if is_secure { "465" } else { "587" });
    let to = ["smtpTo", "smtpCC", "smtpBCC"].map(|key| config.text(key)).join(",");
    let mut email = providers::email([host, port], config.text("smtpFrom"), &to);
    email.copy(config, "user=smtpUsername password=smtpPassword");
    if !config.text("smtpBCC").is_empty() {
        email.note("its BCC recipients are now in `to`, where all recipients see them");
    }

    let ignores_starttls = config.is_on("smtpIgnoreSTARTTLS");
    if is_secure {
        email.text("tls", "implicit");
    } else if ignores_starttls {
        email.text("tls", "off");
    } else if port == "465" || is_among(host, "localhost 127.0.0.1 ::1") {
        // Leave `tls` unset, because its default is right here: implicit TLS on port 465, and
        // optional STARTTLS on loopback.
    } else if port == "587" || email.has("user") {
        // The settings do not say whether the mail server offers STARTTLS. In this branch, either
        // the port is 587, which normally offers it, or there is a login, which must not be sent
        // unencrypted. So require STARTTLS, by leaving `tls` at its default.
        email.note("it now requires STARTTLS; set `tls: off` if its server offers none");
    } else {
        email.text("tls", "off");
        email.note("its mail is now unencrypted; remove `tls: off` if its server offers STARTTLS");
    }

    let mut contact = providers::contact("email", &mut email);
    contact.switch("insecure", config.is_on("smtpIgnoreTLSError"));
    liquid::set(&mut contact, "subject", config.text("customSubject"));
    match (config.text("customBody"), config.is_on("htmlBody")) {
        ("", _) => {}
        (_, true) => _ = contact.note_lost("its HTML body"),
        (text, false) => liquid::set(&mut contact, "text", text),
    }
    contact
}

fn ntfy(config: &Foreign) -> EntryDraft {
    let mut ntfy = providers::ntfy(config, ["ntfyserverurl", "ntfytopic", "ntfyPriority"]);
    // For an outage, uptime-kuma uses `ntfyPriorityDown` if it is set. Otherwise it uses
    // `ntfyPriority` (default 4) plus one, capped at ntfy's highest priority, 5.
    let usual = config.number("ntfyPriority").filter(|it| *it > 0).unwrap_or(4);
    let down = config.number("ntfyPriorityDown").filter(|it| *it > 0);
    ntfy.number("priority", Some(down.unwrap_or(usual.min(4) + 1)));

    let login_keys = match config.text("ntfyAuthenticationMethod") {
        "accessToken" => "token=ntfyaccesstoken",
        "none" => "",
        _ => "user=ntfyusername password=ntfypassword",
    };
    providers::contact("ntfy", ntfy.copy(config, login_keys))
}

fn webhook(config: &Foreign) -> EntryDraft {
    let mut webhook = EntryDraft::default();
    let url = config.text("webhookURL").trim();
    let format = config.text("webhookContentType");
    let custom = config.text("webhookCustomBody");
    // If `content_type` stays empty, the contact uses its default content type, which is JSON.
    let mut content_type = "";

    if is_among(config.text("httpMethod"), "get") {
        let url = with_parameter(url, "msg={{subject}}");
        webhook.url("url", &url).text("method", "GET");
        webhook.note("its receiver now gets only the parameter `msg`, with a different wording");
    } else {
        webhook.url("url", url);
        // Use the default body if there is no custom body, or if it cannot be converted.
        liquid::set(&mut webhook, "body", if format == "custom" { custom } else { "" });
        if !webhook.has("body") {
            liquid::set(&mut webhook, "body", WEBHOOK_BODY);
            webhook.note(
                "its receiver now gets JSON with only `msg`, the `status`, `msg` and `time` of \
                 `heartbeat`, and the `name` and `url` of `monitor`",
            );
        } else if !custom.contains("\":") {
            // The custom body has no `":`, so it is not JSON. uptime-kuma labels every such body as
            // a URL-encoded form (the default of its HTTP client, axios). But in a form, quorate
            // URL-encodes the values that it inserts, which would garble ordinary text. So choose
            // the form type only if the body looks like `key=value`.
            let is_form = custom.split_once('=').is_some_and(|(key, _)| !key.contains([' ', '{']));
            content_type = if is_form { "application/x-www-form-urlencoded" } else { "text/plain" };
        }
    }

    match Foreign::parse(config.text("webhookAdditionalHeaders")) {
        Ok(headers) => webhook.headers(&headers.children, content_type),
        Err(_) => webhook.note_lost("headers, which are not JSON"),
    };
    providers::contact("webhook", webhook.move_partial_login_to_header())
}

fn discord(config: &Foreign) -> Drafted {
    let url = config.text("discordWebhookUrl").trim();
    let thread = config.text("threadId");
    let mut contact = EntryDraft::default();
    match config.text("discordChannelType") {
        "createNewForumPost" => {
            return Err("a contact cannot create forum posts; use one thread instead".to_owned());
        }
        "postToThread" => {
            contact.text("discord", &with_parameter(url, &format!("thread_id={thread}")))
        }
        _ => contact.text("discord", url),
    };

    let template = config.text("discordMessageTemplate").trim();
    let prefix = config.text("discordPrefixMessage").trim();
    let default_format =
        if config.is_on("discordUseMessageTemplate") { "custom" } else { "normal" };
    match config.text_or("discordMessageFormat", default_format) {
        "custom" if !template.is_empty() => liquid::set(&mut contact, "text", template),
        "minimalist" => {}
        _ => mention(&mut contact, prefix),
    }
    Ok(contact)
}

fn pushover(config: &Foreign) -> EntryDraft {
    let mut pushover = EntryDraft::default();
    pushover.copy(config, "token=pushoverapptoken user=pushoveruserkey");
    pushover.number("priority", config.number("pushoverpriority").or(Some(0)));
    if config.text("pushoverpriority").starts_with('-') {
        pushover.note("an outage now makes a sound, since its lowest priority is 0");
    }
    providers::contact("pushover", &mut pushover)
}

fn pagerduty(config: &Foreign) -> EntryDraft {
    let mut pagerduty = EntryDraft::default();
    pagerduty.copy(config, "key=pagerdutyIntegrationKey severity=pagerdutyPriority=warning");
    pagerduty.copy(config, "server=pagerdutyIntegrationUrl");
    let mut contact = providers::contact("pagerduty", &mut pagerduty);
    let on_recovery = config.text("pagerdutyAutoResolve");
    if on_recovery != "resolve" {
        contact.set("recovery", YamlValue::Switch(false));
    }
    if on_recovery == "acknowledge" {
        contact.note_lost("that a recovery acknowledges the alert");
    }
    contact
}

/// Puts `prefix`, which is usually a mention such as `<!channel>`, at the start of each message.
fn mention(contact: &mut EntryDraft, prefix: &str) {
    if !prefix.is_empty() {
        contact.text("subject", &[prefix, " {{emoji}} {{subject}}"].concat());
    }
}

/// Appends `parameter` to the query of `url`.
fn with_parameter(url: &str, parameter: &str) -> String {
    format!("{url}{}{parameter}", if url.contains('?') { '&' } else { '?' })
}
