//! The body of an HTTP response: its framing (RFC 9112, section 6), its codings, and when to stop
//! reading. Every stage has a limit on its output and ends at the deadline.

use std::cell::{Cell, RefCell};
use std::io::{self, ErrorKind, Read};
use std::time::Duration;

use quorate_system::clock::Stopwatch;
use quorate_system::poll::Deadline;

use super::coding::{Coding, Source};
use super::context::LargeBodyPermit;
use super::http::{HttpResponse, malformed};
use super::stream::Stream;
use super::{Client, ClientError};

/// How much of a body is read without a [`LargeBodyPermit`].
const SMALL_BYTES_MAX: usize = 1 << 20;
/// How much of a body is read, before and after decoding, if conditions depend on it.
const LARGE_BYTES_MAX: usize = 8 << 20;
/// Most codings of one body.
const CODINGS_MAX: usize = 4;
/// How long a body of unknown length has to end, once nothing more is needed of it.
const END_WITHIN: Duration = Duration::from_secs(1);
const BUSY: &str =
    "the node is busy with the large bodies of other checks; probe fewer or smaller pages";

/// What the caller needs of a body.
#[derive(Clone, Copy)]
pub(crate) enum BodyNeed<'a> {
    /// Its beginning.
    Start,
    /// These texts, which may be none. An endless body is left once they have arrived.
    Texts(&'a [String]),
    Whole,
}

/// Reads and decodes the body of `response`, and sets `body_error` or `unread` if it is not whole.
/// The caller keeps the permit for as long as the body.
pub(super) fn read<'a>(
    client: Client<'a>,
    stream: &mut Stream<'_>,
    response: &mut HttpResponse,
    need: BodyNeed<'_>,
) -> Option<LargeBodyPermit<'a>> {
    let is_small = matches!(need, BodyNeed::Start | BodyNeed::Texts([]));
    let limits = Limits {
        bytes_max: if is_small { SMALL_BYTES_MAX } else { LARGE_BYTES_MAX },
        deadline: Cell::new(client.deadline),
        stop: RefCell::new(None),
    };
    let mut reading = Reading {
        client,
        limits: &limits,
        bytes: Vec::new(),
        permit: None,
        queued: Duration::ZERO,
    };
    match reading.run(stream, response, need) {
        Ok(()) => {}
        // The server may have needed the time that went into waiting.
        Err(Stop::Broken(_)) if !reading.queued.is_zero() && client.deadline.has_passed() => {
            response.unread = Some(ClientError::local(BUSY));
        }
        Err(Stop::Broken(error)) if !error.is_limit => response.body_error = Some(error),
        Err(Stop::Broken(why) | Stop::Unread(why)) => response.unread = Some(why),
    }
    (response.body, response.queued) = (reading.bytes, reading.queued);
    reading.permit
}

/// Why a body was not read to its end.
enum Stop {
    /// By the fault of the server or the network.
    Broken(ClientError),
    /// By a limit or a decision of this client.
    Unread(ClientError),
}

/// What all stages share.
struct Limits {
    bytes_max: usize,
    deadline: Cell<Deadline>,
    /// The first failure. Decoders do not pass on the errors of their source.
    stop: RefCell<Option<Stop>>,
}

impl Limits {
    fn fail(&self, stop: Stop) -> io::Error {
        self.stop.borrow_mut().get_or_insert(stop);
        ErrorKind::Other.into()
    }

    /// The reason for the error of a stage.
    fn reason(&self) -> Stop {
        let corrupt = || malformed("its compressed body is corrupt or cut off");
        self.stop.take().unwrap_or_else(|| Stop::Broken(corrupt()))
    }
}

struct Reading<'a, 'b> {
    client: Client<'a>,
    limits: &'b Limits,
    bytes: Vec<u8>,
    permit: Option<LargeBodyPermit<'a>>,
    /// How long it had to wait for the permit.
    queued: Duration,
}

impl Reading<'_, '_> {
    fn run(
        &mut self,
        stream: &mut Stream<'_>,
        response: &HttpResponse,
        need: BodyNeed<'_>,
    ) -> Result<(), Stop> {
        let limits = self.limits;
        let framing = framing(response).map_err(Stop::Broken)?;
        let ending = match framing {
            Framing::Length(_) => Ending::Announced,
            _ if response.media_type().starts_with("text/event-stream") => Ending::Never,
            Framing::ChunkSize | Framing::Chunk(_) | Framing::UntilClosed => Ending::Unknown,
        };
        let mut source = Limited::boxed(Box::new(Framed { stream, framing, limits }), limits);
        let codings = codings(response);
        for coding in codings.iter().flatten().rev() {
            if coding.has_large_window() {
                self.acquire_permit()?;
            }
            source = Limited::boxed(coding.decoder(source).map_err(|_| limits.reason())?, limits);
        }
        self.collect(&mut *source, need, ending)?;
        match codings {
            Err(why) if !self.bytes.is_empty() => Err(Stop::Unread(why)),
            Ok(_) | Err(_) => Ok(()),
        }
    }

    fn collect(
        &mut self,
        source: &mut dyn Read,
        need: BodyNeed<'_>,
        ending: Ending,
    ) -> Result<(), Stop> {
        let endless =
            || Stop::Unread(ClientError::limit("the body does not end", "use only `expect.body`"));
        let (mut missing, may_leave) = match need {
            BodyNeed::Texts(texts) => (Vec::from_iter(texts), ending != Ending::Announced),
            BodyNeed::Start | BodyNeed::Whole => (Vec::new(), false),
        };
        let has_texts = !missing.is_empty();
        let mut leave_at = None;
        let mut chunk = [0; 8192];
        loop {
            if may_leave && missing.is_empty() && leave_at.is_none() {
                if ending == Ending::Never {
                    return Err(endless());
                }
                let at = Deadline::after(END_WITHIN.min(self.client.deadline.left() / 2));
                leave_at = Some(at);
                // Without a text, only more data distinguishes a stream from a page that hangs.
                if has_texts {
                    self.limits.deadline.set(at);
                }
            }
            let outcome = source.read(&mut chunk);
            let is_late = leave_at.is_some_and(Deadline::has_passed);
            let count = match outcome {
                Ok(0) => return Ok(()),
                Ok(_) if is_late => return Err(endless()),
                Ok(count) => count,
                Err(_) if is_late && has_texts => return Err(endless()),
                Err(_) => return Err(self.limits.reason()),
            };
            let before = self.bytes.len();
            if before + count > SMALL_BYTES_MAX {
                self.acquire_permit()?;
            }
            self.bytes.extend_from_slice(&chunk[..count]);
            if may_leave {
                let recent = |text: &str| &self.bytes[before.saturating_sub(text.len())..];
                missing.retain(|text| !String::from_utf8_lossy(recent(text)).contains(*text));
            }
        }
    }

    fn acquire_permit(&mut self) -> Result<(), Stop> {
        if self.permit.is_none() {
            let context = self.client.context;
            let permit = context.large_body_permit(Deadline::now()).or_else(|| {
                let watch = Stopwatch::start();
                let permit = context.large_body_permit(self.limits.deadline.get());
                self.queued = watch.elapsed();
                permit
            });
            self.permit = Some(permit.ok_or_else(|| Stop::Unread(ClientError::local(BUSY)))?);
        }
        Ok(())
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Ending {
    Announced,
    Unknown,
    Never,
}

/// The codings in the order in which the server has applied them.
fn codings(response: &HttpResponse) -> Result<Vec<Coding>, ClientError> {
    let mut codings = Vec::new();
    for name in [response.list("content-encoding"), response.list("transfer-encoding")].concat() {
        // Some servers name a charset here, which browsers ignore.
        let is_charset = encoding_rs::Encoding::for_label(name.as_bytes()).is_some();
        if !is_charset && !["identity", "none", "binary", "chunked"].contains(&&*name) {
            codings.push(Coding::named(&name).ok_or_else(|| {
                ClientError::limit(
                    "quorate cannot decode the body, whose coding is not gzip, deflate or zstd",
                    "ask for gzip in `Accept-Encoding`, or remove the conditions on the body",
                )
            })?);
        }
    }
    if codings.len() > CODINGS_MAX {
        return Err(ClientError::limit(
            "the body is compressed more often than quorate decodes",
            "have the server compress it once",
        ));
    }
    Ok(codings)
}

/// The output of one stage, within the limits.
struct Limited<'a> {
    source: Source<'a>,
    limits: &'a Limits,
    left: usize,
}

impl<'a> Limited<'a> {
    fn boxed(source: Source<'a>, limits: &'a Limits) -> Source<'a> {
        Box::new(Self { source, limits, left: limits.bytes_max })
    }
}

impl Read for Limited<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let limits = self.limits;
        if limits.deadline.get().has_passed() {
            let late = ClientError::remote("timed out while reading the answer");
            return Err(limits.fail(Stop::Broken(late)));
        }
        let most = buffer.len().min(self.left.max(1));
        let count = self.source.read(&mut buffer[..most]).map_err(|error| {
            if error.kind() != ErrorKind::OutOfMemory {
                return error;
            }
            limits.fail(Stop::Unread(ClientError::limit(
                "the body needs a larger window of zstd than the 8 MiB that quorate has",
                "ask for gzip in `Accept-Encoding`",
            )))
        })?;
        self.left = self.left.checked_sub(count).ok_or_else(|| {
            let most = limits.bytes_max >> 20;
            let what = format!("the body is longer than the {most} MiB that quorate reads");
            limits.fail(Stop::Unread(ClientError::limit(what, "probe a smaller page")))
        })?;
        Ok(count)
    }
}

/// How the end of a body is found, with the bytes that remain of it or of its current chunk.
#[derive(Clone, Copy)]
enum Framing {
    Length(usize),
    ChunkSize,
    Chunk(usize),
    UntilClosed,
}

/// RFC 9112, section 6.3.
fn framing(response: &HttpResponse) -> Result<Framing, ClientError> {
    let lengths = response.list("content-length");
    let is_chunked = response.list("transfer-encoding").last().is_some_and(|it| it == "chunked");
    match lengths.first() {
        _ if is_chunked => Ok(Framing::ChunkSize),
        Some(first) if lengths.iter().all(|it| it == first) => {
            length(first, 10).map(Framing::Length)
        }
        Some(_) => Err(malformed("it has different lengths")),
        None => Ok(Framing::UntilClosed),
    }
}

fn length(text: &str, radix: u32) -> Result<usize, ClientError> {
    let digits = text.split(';').next().unwrap_or_default().trim();
    let length =
        u64::from_str_radix(digits, radix).map_err(|_| malformed("a length is not a number"))?;
    // On a 32-bit machine, the limit on the body ends the read long before the clamped length.
    Ok(usize::try_from(length).unwrap_or(usize::MAX))
}

/// The body without its framing.
struct Framed<'a, 'b> {
    stream: &'a mut Stream<'b>,
    framing: Framing,
    limits: &'a Limits,
}

impl Framed<'_, '_> {
    fn next(&mut self, buffer: &mut [u8]) -> Result<usize, ClientError> {
        self.stream.set_deadline(self.limits.deadline.get());
        loop {
            match &mut self.framing {
                Framing::UntilClosed => return self.stream.read_into(buffer),
                Framing::Length(0) => return Ok(0),
                Framing::ChunkSize => {
                    self.framing = match length(&self.stream.read_line()?, 16)? {
                        0 => Framing::Length(0),
                        size => Framing::Chunk(size),
                    };
                }
                Framing::Chunk(0) if self.stream.read_line()?.is_empty() => {
                    self.framing = Framing::ChunkSize;
                }
                Framing::Chunk(0) => return Err(malformed("a chunk is longer than announced")),
                Framing::Length(left) | Framing::Chunk(left) => {
                    self.stream.peek(1)?;
                    let most = buffer.len().min(*left);
                    let count = self.stream.read_into(&mut buffer[..most])?;
                    *left -= count;
                    return Ok(count);
                }
            }
        }
    }
}

impl Read for Framed<'_, '_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.next(buffer).map_err(|error| self.limits.fail(Stop::Broken(error)))
    }
}
