//! Converts a notification of uptime-kuma (server/notification-providers).

use quorate_config::settings::yaml_edit::YamlValue;

use super::liquid;
use crate::conversion::Drafted;
use crate::draft::EntryDraft;
use crate::foreign::{Foreign, is_among};
use crate::providers::{self, Renaming};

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

/// For a provider: the switch of a template, its key, and ours.
const TEMPLATES: [[&str; 4]; 5] = [
    ["ntfy", "ntfyUseTemplate", "ntfyCustomTitle", "subject"],
    ["ntfy", "ntfyUseTemplate", "ntfyCustomMessage", "text"],
    ["slack", "slackUseTemplate", "slackTemplate", "text"],
    ["matrix", "matrixUseTemplate", "matrixTemplate", "text"],
    ["telegram", "telegramUseTemplate", "telegramTemplate", "text"],
];

/// The fields of a webhook's standard body that have a counterpart.
const WEBHOOK_BODY: &str = concat!(
    r#"{"msg": "{{msg}}", {% if heartbeatJSON %}"heartbeat": {"status": {{heartbeatJSON.status}}, "#,
    r#""msg": "{{heartbeatJSON.msg}}", "time": "{{heartbeatJSON.time}}"}, "#,
    r#""monitor": {"name": "{{name}}", "url": "{{hostnameOrURL}}"}"#,
    r#"{% else %}"heartbeat": null, "monitor": null{% endif %} }"#,
);

pub(super) fn contact(config: &Foreign) -> Drafted {
    // The form opens with Telegram, and leaves its server in every notification.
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
    for [_, switch, theirs, ours] in TEMPLATES.iter().filter(|it| it[0] == provider) {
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
    if config.is_on("isDefault") {
        contact.note("new checks get it only after `quorate contact set NAME --default`");
    }
    Ok(contact)
}

/// nodemailer uses STARTTLS if the server offers it. A contact either requires it or never uses it.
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
    match config.is_on("smtpIgnoreSTARTTLS") {
        _ if is_secure => email.text("tls", "implicit"),
        true => email.text("tls", "off"),
        false if port == "465" || is_among(host, "localhost 127.0.0.1 ::1") => &mut email,
        // A password is never sent unencrypted on a guess.
        false if port == "587" || email.has("user") => {
            email.note("it now requires STARTTLS; set `tls: off` if its server offers none")
        }
        false => email
            .text("tls", "off")
            .note("its mail is now unencrypted; remove `tls: off` if its server offers STARTTLS"),
    };
    let mut contact = providers::contact("email", &mut email);
    contact.switch("insecure", config.is_on("smtpIgnoreTLSError"));
    liquid::set(&mut contact, "subject", config.text("customSubject"));
    match (config.text("customBody"), config.is_on("htmlBody")) {
        ("", _) => {}
        (_, true) => _ = contact.lose("its HTML body"),
        (text, false) => liquid::set(&mut contact, "text", text),
    }
    contact
}

fn ntfy(config: &Foreign) -> EntryDraft {
    let mut ntfy = providers::ntfy(config, ["ntfyserverurl", "ntfytopic", "ntfyPriority"]);
    // An outage has its own priority, or else one more than other messages.
    let [usual, down] =
        ["ntfyPriority", "ntfyPriorityDown"].map(|key| config.number(key).filter(|it| *it > 0));
    ntfy.number("priority", down.or(Some(usual.unwrap_or(4).min(4) + 1)));
    let pairs = match config.text("ntfyAuthenticationMethod") {
        "accessToken" => "token=ntfyaccesstoken",
        "none" => "",
        _ => "user=ntfyusername password=ntfypassword",
    };
    providers::contact("ntfy", ntfy.copy(config, pairs))
}

fn webhook(config: &Foreign) -> EntryDraft {
    let mut webhook = EntryDraft::default();
    let url = config.text("webhookURL").trim();
    let format = config.text("webhookContentType");
    let custom = config.text("webhookCustomBody");
    let mut content_type = "";
    if is_among(config.text("httpMethod"), "get") {
        let url = with_parameter(url, "msg={{subject}}");
        webhook.url("url", &url).text("method", "GET");
        webhook.note("its receiver now gets only the parameter `msg`, with a different wording");
    } else {
        webhook.url("url", url);
        liquid::set(&mut webhook, "body", if format == "custom" { custom } else { "" });
        if !webhook.has("body") {
            liquid::set(&mut webhook, "body", WEBHOOK_BODY);
            webhook.note(
                "its receiver now gets JSON with only `msg`, the `status`, `msg` and `time` of \
                 `heartbeat`, and the `name` and `url` of `monitor`",
            );
        } else if !custom.contains("\":") {
            // axios calls any text a form. Here the type also decides how values are escaped.
            let is_form = custom.split_once('=').is_some_and(|it| !it.0.contains([' ', '{']));
            content_type = if is_form { "application/x-www-form-urlencoded" } else { "text/plain" };
        }
    }
    match Foreign::parse(config.text("webhookAdditionalHeaders")) {
        Ok(headers) => webhook.headers(&headers.children, content_type),
        Err(_) => webhook.lose("headers, which are not JSON"),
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
    let [template, prefix] =
        ["discordMessageTemplate", "discordPrefixMessage"].map(|key| config.text(key).trim());
    let usual = if config.is_on("discordUseMessageTemplate") { "custom" } else { "normal" };
    match config.text_or("discordMessageFormat", usual) {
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
        contact.lose("that a recovery acknowledges the alert");
    }
    contact
}

/// Puts `words`, which usually mention somebody, in front of each message.
fn mention(contact: &mut EntryDraft, words: &str) {
    if !words.is_empty() {
        contact.text("subject", &[words, " {{emoji}} {{subject}}"].concat());
    }
}

fn with_parameter(url: &str, parameter: &str) -> String {
    format!("{url}{}{parameter}", if url.contains('?') { '&' } else { '?' })
}
