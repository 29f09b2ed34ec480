//! Converts a notification of uptime-kuma (server/notification-providers).

use crate::conversion::Drafted;
use crate::draft::EntryDraft;
use crate::foreign::Foreign;
use crate::providers::{self, Renaming};

const PROVIDERS: [Renaming; 10] = [
    ("slack", "slack", "url=slackwebhookURL", ""),
    ("mattermost", "slack", "url=mattermostWebhookUrl", ""),
    ("rocket.chat", "slack", "url=rocketwebhookURL", ""),
    ("teams", "teams", "url=webhookUrl", ""),
    ("discord", "discord", "url=discordWebhookUrl", ""),
    (
        "telegram",
        "telegram",
        "token=telegramBotToken chat=telegramChatID topic=telegramMessageThreadID \
         server=telegramServerUrl",
        "",
    ),
    ("matrix", "matrix", "server=homeserverUrl room=internalRoomId token=accessToken", ""),
    ("gotify", "gotify", "server=gotifyserverurl token=gotifyapplicationToken", "gotifyPriority"),
    ("pushover", "pushover", "token=pushoverapptoken user=pushoveruserkey", "pushoverpriority"),
    (
        "PagerDuty",
        "pagerduty",
        "key=pagerdutyIntegrationKey severity=pagerdutyPriority=warning \
         server=pagerdutyIntegrationUrl",
        "",
    ),
];

const VARIABLES: &str = "NAME=check HOSTNAME_OR_URL=target STATUS=verb msg=subject";

pub(super) fn contact(config: &Foreign) -> Drafted {
    // `isDefault` only preselects it for new monitors.
    config.ignore("id name isDefault applyExisting active userId");
    match config.text("type") {
        "smtp" => {
            let is_secure = config.is_on("smtpSecure");
            let port = config.text_or("smtpPort", if is_secure { "465" } else { "587" });
            let to = [config.text("smtpTo"), config.text("smtpCC")].join(",");
            let mut email =
                providers::email([config.text("smtpHost"), port], config.text("smtpFrom"), &to);
            email.copy(config, "user=smtpUsername password=smtpPassword");
            email.text("tls", if is_secure { "implicit" } else { "" });
            let mut contact = providers::contact("email", &mut email);
            contact.switch("insecure", config.is_on("smtpIgnoreTLSError"));
            contact.template("subject", config.text("customSubject"), VARIABLES);
            Ok(contact)
        }
        "ntfy" => {
            let mut ntfy = providers::ntfy(config, ["ntfyserverurl", "ntfytopic", "ntfyPriority"]);
            let pairs = match config.text("ntfyAuthenticationMethod") {
                "accessToken" => "token=ntfyaccesstoken",
                "none" => "",
                _ => "user=ntfyusername password=ntfypassword",
            };
            Ok(providers::contact("ntfy", ntfy.copy(config, pairs)))
        }
        "webhook" => {
            let mut webhook = EntryDraft::default();
            webhook.url("url", config.text("webhookURL"));
            match Foreign::parse(config.text("webhookAdditionalHeaders")) {
                Ok(headers) => webhook.headers(&headers.children, ""),
                Err(_) => webhook.lose("headers, which are not JSON"),
            };
            if config.text("webhookContentType") == "custom" {
                webhook.template("body", config.text("webhookCustomBody"), VARIABLES);
            }
            if config.text("httpMethod").eq_ignore_ascii_case("get") {
                webhook.lose("httpMethod");
            }
            if !webhook.has("body") {
                webhook.note("its receiver now gets the JSON of quorate, which has other fields");
            }
            Ok(providers::contact("webhook", &mut webhook))
        }
        other => providers::renamed(&PROVIDERS, other, config),
    }
}
