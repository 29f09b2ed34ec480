//! The `public` key of cluster.yaml: the title, text, link and logo of the public status page.

use base64ct::{Base64, Encoding};
use quorate_probe::settings::url::Url;
use quorate_protocol::text::Name;
use quorate_settings::error::ConfigError;
use quorate_settings::keys::{Key, Mapping, Spelling, Type, keys, mapping, text};
use quorate_settings::reader::{Field, Table};

use super::NAME;

const LOGO_BYTES_MAX: usize = 48 << 10;
const TEXT_BYTES_MAX: usize = 2000;
/// The formats that all current browsers show, as subtypes of `image/`.
const IMAGE_TYPES: [&str; 5] = ["png", "jpeg", "gif", "webp", "svg+xml"];

pub(super) const KEY: Key = PUBLIC.key("public", "The public status page.");

const PUBLIC: Type<PublicPage> = mapping(&KEYS, |field| PublicPage::read(&field.table(&KEYS)?))
    .without("the defaults of its keys");
const KEYS: Mapping = Mapping::new("public", &[PublicPage::KEYS]);

keys! {
    /// The title, text, link and logo at the top of the public page.
    #[derive(Clone, PartialEq, Debug, Default)]
    pub struct PublicPage {
        /// The title of the page.
        #[label = "Title"]
        pub(super) title: Option<Name> = NAME.without("the word Status, or the groups of the page"),
        /// A paragraph below the title. It keeps its line breaks, and has no markup.
        #[label = "Text"]
        pub text: String = text("text of at most 2000 bytes", paragraph).or_empty(),
        /// Your own site, to which the page links.
        #[label = "Link"]
        pub link: Option<PublicLink> = text("a URL", link).spelled(Spelling::Url),
        /// An image beside the title.
        #[label = "Logo"]
        pub logo: Option<String> = text("a data URL of an image of at most 48 KiB", logo),
    }
}

impl PublicPage {
    pub fn title(&self) -> &str {
        self.title.as_deref().unwrap_or("Status")
    }
}

/// An HTTP or HTTPS link on the public page.
#[derive(Clone, PartialEq, Debug)]
pub struct PublicLink {
    /// The URL as it was written, including any `#fragment`.
    pub url: String,
    /// The host name of the URL, which is shown as the text of the link.
    pub host: String,
}

pub(super) fn read(table: &Table<'_>) -> Result<PublicPage, ConfigError> {
    PUBLIC.read(table, "public").map(Option::unwrap_or_default)
}

fn paragraph(field: &Field<'_>) -> Result<String, ConfigError> {
    let text = field.text()?.trim();
    if text.len() > TEXT_BYTES_MAX {
        let message =
            format!("the text has {} bytes, but at most {TEXT_BYTES_MAX} fit", text.len());
        return Err(field.problem(message).hint("shorten it, and name a longer page as `link`"));
    }
    Ok(text.to_owned())
}

fn link(field: &Field<'_>) -> Result<PublicLink, ConfigError> {
    Ok(PublicLink { host: Url::read(field)?.host, url: field.text()?.trim().to_owned() })
}

/// Parses the logo, a `data:` URL (RFC 2397) that may be wrapped over several lines. The image is
/// embedded in cluster.yaml so that every node has it, and visitors load nothing from another host.
fn logo(field: &Field<'_>) -> Result<String, ConfigError> {
    let url: String = field.text()?.split_whitespace().collect();
    let parts = url.strip_prefix("data:image/").and_then(|rest| rest.split_once(";base64,"));
    let data = parts.filter(|(kind, _)| IMAGE_TYPES.contains(kind)).map(|(_, data)| data);

    match data.and_then(|data| Base64::decode_vec(data).ok()).map(|image| image.len()) {
        Some(1..=LOGO_BYTES_MAX) => Ok(url),
        Some(0) | None => Err(field
            .problem("the logo is not a `data:` URL of a PNG, JPEG, GIF, WebP or SVG image")
            .hint(
                "the page loads nothing from files or other hosts; this prints the value: \
                 echo \"data:image/png;base64,$(base64 -w0 logo.png)\"",
            )),
        Some(bytes) => Err(field
            .problem(format!("the logo has {bytes} bytes, but at most {LOGO_BYTES_MAX} fit"))
            .hint("scale it down to a height of 96 pixels")),
    }
}
