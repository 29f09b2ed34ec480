//! Reads the body of an HTTP response: removes its framing (RFC 9112, section 6), decompresses it,
//! and decides when to stop reading.
//!
//! The body passes through a chain of readers: `Framed`, and then one decoder for each coding. Each
//! stage is wrapped in `Limited`, which limits its output and enforces the deadline.
//!
//! A decoder may replace the errors of its source, and the chain hides its inner stages. So the
//! stages and the read loop (`Reading::collect`) communicate through the two cells of `Limits`:
//!
//! | cell | written by | read by |
//! |---|---|---|
//! | `stop` | `Framed` or `Limited`, when a read fails | `Reading`, when the chain fails |
//! | `deadline` | `collect`, on entering `TextsFound` | `Framed`, `Limited`, `acquire_permit` |
//!
//! The bytes that were decoded always go into `response.body`. If the body is incomplete, `read`
//! also sets one of two fields. The first matching row applies:
//!
//! | cause | field | who is blamed |
//! |---|---|---|
//! | the time ran out, after a wait for a `LargeBodyPermit` | `unread` | this node |
//! | a timeout, a failed connection, invalid framing, corrupt data | `body_error` | the server |
//! | a body that is too large, endless, or in an unsupported format | `unread` | quorate |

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

/// The maximum number of body bytes that are read without a [`LargeBodyPermit`].
const SMALL_BYTES_MAX: usize = 1 << 20;
/// The maximum size of a body that is read in order to evaluate a check's conditions. The limit
/// applies both before and after decompression.
const LARGE_BYTES_MAX: usize = 8 << 20;
/// The maximum number of codings (layers of compression) of one body.
const CODINGS_MAX: usize = 4;
/// How long to wait for the end of a body of unknown length, once all expected texts have arrived.
const END_WITHIN: Duration = Duration::from_secs(1);
/// The error message if no permit for a large body becomes available in time.
const BUSY: &str =
    "the node is busy with the large bodies of other checks; probe fewer or smaller pages";

/// The part of a body that the caller needs.
#[derive(Clone, Copy)]
pub(crate) enum BodyNeed<'a> {
    /// Only the beginning of the body. Reading stops at its end, or after `SMALL_BYTES_MAX` bytes.
    Start,
    /// Enough of the body to find all of these texts. If the body never ends, reading stops shortly
    /// after all texts have arrived. An empty list has the same size limit as `Start`, but unlike
    /// `Start` it stops early for an endless body.
    Texts(&'a [String]),
    /// The entire body.
    Whole,
}

/// Reads and decodes the body into `response`. If the body is incomplete, sets
/// `response.body_error` or `response.unread`.
///
/// Returns the permit that a large body requires. The caller must hold it for as long as it keeps
/// the body.
pub(super) fn read<'a>(
    client: Client<'a>,
    stream: &mut Stream<'_>,
    response: &mut HttpResponse,
    need: BodyNeed<'_>,
) -> Option<LargeBodyPermit<'a>> {
    let needs_only_start = matches!(need, BodyNeed::Start | BodyNeed::Texts([]));
    let limits = Limits {
        bytes_max: if needs_only_start { SMALL_BYTES_MAX } else { LARGE_BYTES_MAX },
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
        // The deadline has passed, but part of the time went into waiting for other probes, because
        // only one may read a large body at a time. Blame this node instead of the server.
        Err(Stop::Broken(_)) if !reading.queued.is_zero() && client.deadline.has_passed() => {
            response.unread = Some(ClientError::local(BUSY));
        }
        Err(Stop::Broken(error)) if !error.is_limit => response.body_error = Some(error),
        // The server is not to blame, so mark the body as unread. The only `Broken` errors that
        // reach this arm are limits of the underlying `Stream` (`is_limit`), such as a line that is
        // too long. `Framed` reports every error as `Broken`, whatever its cause.
        Err(Stop::Broken(why) | Stop::Unread(why)) => response.unread = Some(why),
    }

    response.body = reading.bytes;
    response.queued = reading.queued;
    reading.permit
}

/// Why a body was not read to its end.
enum Stop {
    /// The server or the network has failed.
    Broken(ClientError),
    /// This HTTP client has reached one of its own limits, or has stopped reading on purpose.
    Unread(ClientError),
}

/// The limits and the error state that all stages of the reader chain share.
struct Limits {
    /// The maximum output of each stage. The stages count their bytes separately.
    bytes_max: usize,
    /// The read deadline. It starts as `client.deadline`, and is shortened at most once, on
    /// entering [`Phase::TextsFound`]. `client.deadline` itself remains the timeout of the check.
    deadline: Cell<Deadline>,
    /// The first failure of any stage of the reader chain, which `fail` stores and `reason` takes
    /// out. It stays `None` if a decoder rejects its input, because decoders do not know `Limits`.
    stop: RefCell<Option<Stop>>,
}

impl Limits {
    /// Records `stop` as the reason for the failure, unless an earlier one is recorded. Returns a
    /// placeholder I/O error for the decoders to pass on.
    fn fail(&self, stop: Stop) -> io::Error {
        self.stop.borrow_mut().get_or_insert(stop);
        ErrorKind::Other.into()
    }

    /// Takes out the reason why a stage of the reader chain has failed, so call this only once. If
    /// no reason was recorded, the failure comes from a decoder that has rejected its input.
    fn reason(&self) -> Stop {
        let corrupt = || malformed("its compressed body is corrupt or cut off");
        self.stop.take().unwrap_or_else(|| Stop::Broken(corrupt()))
    }
}

/// The state of reading one body.
struct Reading<'a, 'b> {
    client: Client<'a>,
    limits: &'b Limits,
    /// The decoded bytes so far.
    bytes: Vec<u8>,
    /// The permit for a large body. It is acquired for a decoder with a large window, or when
    /// `bytes` is about to exceed `SMALL_BYTES_MAX`. `read` hands it on to its caller.
    permit: Option<LargeBodyPermit<'a>>,
    /// The time that `acquire_permit` has spent waiting. Zero means that it never had to wait,
    /// which `read` relies on to decide who is to blame for a timeout.
    queued: Duration,
}

impl Reading<'_, '_> {
    /// Builds the chain of readers for the framing and codings of `response`, and reads the body.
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

        // Apply the decoders in reverse order, so that the server's last encoding is undone first.
        // If any coding is unsupported, `codings` is an error. The loop then does nothing, and the
        // body is read undecoded.
        let mut source = Limited::boxed(Box::new(Framed { stream, framing, limits }), limits);
        let codings = codings(response);
        for coding in codings.iter().flatten().rev() {
            if coding.has_large_window() {
                self.acquire_permit()?;
            }
            // Creating a decoder already reads from `source`, and can fail like any other read.
            source = Limited::boxed(coding.decoder(source).map_err(|_| limits.reason())?, limits);
        }

        self.collect(&mut *source, need, ending)?;
        // An unsupported coding matters only if the body is not empty.
        match codings {
            Err(why) if !self.bytes.is_empty() => Err(Stop::Unread(why)),
            Ok(_) | Err(_) => Ok(()),
        }
    }

    /// Reads from `source` until the body ends, or until it counts as endless (see [`Phase`]).
    fn collect(
        &mut self,
        source: &mut dyn Read,
        need: BodyNeed<'_>,
        ending: Ending,
    ) -> Result<(), Stop> {
        let mut phase = match need {
            BodyNeed::Start | BodyNeed::Whole => Phase::ReadToEnd,
            BodyNeed::Texts(_) if ending == Ending::Announced => Phase::ReadToEnd,
            BodyNeed::Texts([]) => Phase::NoTextsExpected { end_by: self.end_deadline(ending)? },
            BodyNeed::Texts(texts) => Phase::Searching { missing: Vec::from_iter(texts) },
        };
        let mut chunk = [0; 8192];

        loop {
            // Data that arrives after `end_by` shows an endless body in both phases that have an
            // `end_by`. An error shows that only in `TextsFound`, where this loop has shortened the
            // read deadline itself. For any other error, `limits` has the real cause.
            let count = match source.read(&mut chunk) {
                Ok(0) => return Ok(()),
                Ok(_) if phase.is_late() => return Err(endless()),
                Ok(count) => count,
                Err(_) if phase.has_cut_read_short() => return Err(endless()),
                Err(_) => return Err(self.limits.reason()),
            };

            let before = self.bytes.len();
            if before + count > SMALL_BYTES_MAX {
                self.acquire_permit()?;
            }
            self.bytes.extend_from_slice(&chunk[..count]);

            if let Phase::Searching { missing } = &mut phase {
                missing.retain(|text| !self.has_received(text, before));
                if missing.is_empty() {
                    let end_by = self.end_deadline(ending)?;
                    self.limits.deadline.set(end_by);
                    phase = Phase::TextsFound { end_by };
                }
            }
        }
    }

    /// Returns whether `text` has arrived with the last read, whose bytes begin at the offset
    /// `new_from`. The search also covers enough earlier bytes to find a text that spans two reads.
    fn has_received(&self, text: &str, new_from: usize) -> bool {
        let recent = &self.bytes[new_from.saturating_sub(text.len())..];
        String::from_utf8_lossy(recent).contains(text)
    }

    /// Returns the time by which the body must end. Call this once all expected texts have arrived.
    ///
    /// The body gets `END_WITHIN` or half of the remaining time, whichever is shorter. If the body
    /// is known never to end, this fails at once.
    fn end_deadline(&self, ending: Ending) -> Result<Deadline, Stop> {
        if ending == Ending::Never {
            return Err(endless());
        }
        Ok(Deadline::after(END_WITHIN.min(self.client.deadline.left() / 2)))
    }

    /// Acquires a permit for a large body, unless one is held already. Waits for it until the
    /// deadline.
    fn acquire_permit(&mut self) -> Result<(), Stop> {
        if self.permit.is_some() {
            return Ok(());
        }

        // First try to get the permit for a large body without waiting. If one is free, the
        // stopwatch is never started, and the waiting time `queued` stays exactly zero.
        let context = self.client.context;
        let mut permit = context.large_body_permit(Deadline::now());
        if permit.is_none() {
            let watch = Stopwatch::start();
            permit = context.large_body_permit(self.limits.deadline.get());
            self.queued = watch.elapsed();
        }

        self.permit = Some(permit.ok_or_else(|| Stop::Unread(ClientError::local(BUSY)))?);
        Ok(())
    }
}

/// The phase of reading a body, which decides when the reading stops. Some bodies, such as event
/// streams, never end. If the caller needs only certain texts, reading stops shortly after these
/// texts have arrived.
///
/// The only transition is from `Searching` to `TextsFound`. The two phases with an `end_by` differ
/// in how they treat a server that falls silent:
///
/// | phase | read deadline | data after `end_by` | silence |
/// |---|---|---|---|
/// | `TextsFound` | `end_by` | endless body | endless body |
/// | `NoTextsExpected` | that of the check | endless body | timeout |
enum Phase<'a> {
    /// The body is read to its end, or up to the size limit. Either the caller needs `Start` or
    /// `Whole`, or the server has announced the body's length.
    ReadToEnd,
    /// Some of the expected texts have not arrived yet.
    Searching { missing: Vec<&'a String> },
    /// All expected texts have arrived. The read deadline is shortened to `end_by`. A body that has
    /// not ended by then is treated as one that never ends.
    TextsFound { end_by: Deadline },
    /// The caller is not looking for any text in the body. A server that is still sending after
    /// `end_by` is assumed to send an endless body. A server that falls silent gets the full
    /// deadline of the check, and is then reported as a timeout.
    NoTextsExpected { end_by: Deadline },
}

impl Phase<'_> {
    /// Returns whether the body should have ended by now.
    fn is_late(&self) -> bool {
        match self {
            Self::ReadToEnd | Self::Searching { .. } => false,
            Self::TextsFound { end_by } | Self::NoTextsExpected { end_by } => end_by.has_passed(),
        }
    }

    /// Returns whether the shortened read deadline has passed, which is set once all expected texts
    /// have arrived. A read that fails at that point only means that the body is endless. It does
    /// not count as a timeout of the check.
    fn has_cut_read_short(&self) -> bool {
        matches!(self, Self::TextsFound { .. }) && self.is_late()
    }
}

/// Returns the outcome for an endless body. It does not count as the server's fault.
fn endless() -> Stop {
    Stop::Unread(ClientError::limit("the body does not end", "use only `expect.body`"))
}

/// Whether the body is expected to end. This is derived once from the headers, and only decides how
/// long to keep reading. [`Framing`] finds the actual end.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Ending {
    /// The response has a `Content-Length`.
    Announced,
    /// The body is chunked, or lasts until the connection closes.
    Unknown,
    /// The body never ends, because it is a stream of server-sent events.
    Never,
}

/// Returns the codings of the body, in the order in which the server has applied them.
fn codings(response: &HttpResponse) -> Result<Vec<Coding>, ClientError> {
    let mut codings = Vec::new();
    for name in [response.list("content-encoding"), response.list("transfer-encoding")].concat() {
        // Some servers wrongly put a charset into these headers. Browsers ignore it, and so does
        // quorate.
        let is_charset = encoding_rs::Encoding::for_label(name.as_bytes()).is_some();
        let is_uncompressed = ["identity", "none", "binary", "chunked"].contains(&name.as_str());
        if is_charset || is_uncompressed {
            continue;
        }

        let Some(coding) = Coding::named(&name) else {
            return Err(ClientError::limit(
                "quorate cannot decode the body, whose coding is not gzip, deflate or zstd",
                "ask for gzip in `Accept-Encoding`, or remove the conditions on the body",
            ));
        };
        codings.push(coding);
    }

    if codings.len() > CODINGS_MAX {
        return Err(ClientError::limit(
            "the body is compressed more often than quorate decodes",
            "have the server compress it once",
        ));
    }
    Ok(codings)
}

/// A reader that enforces the size limit and the deadline on the output of one stage.
struct Limited<'a> {
    source: Source<'a>,
    limits: &'a Limits,
    /// The number of bytes that the stage may still produce.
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

        // Once the size limit is used up (`self.left` is 0), still read one byte, to find out
        // whether the body exceeds the limit.
        let most = buffer.len().min(self.left.max(1));
        let count = self.source.read(&mut buffer[..most]).map_err(|error| {
            // The zstd decoder reports a window that is too large as `OutOfMemory`.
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

/// The state of the parser that finds the end of a body.
#[derive(Clone, Copy)]
enum Framing {
    /// The body ends after this many more bytes.
    Length(usize),
    /// The size line of a chunk comes next.
    ChunkSize,
    /// The current chunk has this many more bytes.
    Chunk(usize),
    /// The body ends when the server closes the connection.
    UntilClosed,
}

/// Determines the framing from the headers of `response` (RFC 9112, section 6.3).
fn framing(response: &HttpResponse) -> Result<Framing, ClientError> {
    let is_chunked = response.list("transfer-encoding").last().is_some_and(|it| it == "chunked");
    if is_chunked {
        return Ok(Framing::ChunkSize);
    }

    // `Content-Length` may be repeated, but only with the same value.
    let lengths = response.list("content-length");
    let Some(first) = lengths.first() else { return Ok(Framing::UntilClosed) };
    if lengths.iter().any(|other| other != first) {
        return Err(malformed("it has different lengths"));
    }
    length(first, 10).map(Framing::Length)
}

/// Parses a `Content-Length` (radix 10) or a chunk size (radix 16). Ignores chunk extensions.
fn length(text: &str, radix: u32) -> Result<usize, ClientError> {
    let digits = text.split(';').next().unwrap_or_default().trim();
    let length =
        u64::from_str_radix(digits, radix).map_err(|_| malformed("a length is not a number"))?;
    // On a 32-bit machine, the length may not fit into `usize`. Clamping it is harmless, because
    // the size limit ends the read much earlier.
    Ok(usize::try_from(length).unwrap_or(usize::MAX))
}

/// A reader that returns the bytes of the body without their framing.
struct Framed<'a, 'b> {
    stream: &'a mut Stream<'b>,
    framing: Framing,
    limits: &'a Limits,
}

impl Framed<'_, '_> {
    /// Reads the next bytes of the body into `buffer`, and returns their number. Returns 0 at the
    /// end of the body.
    fn next(&mut self, buffer: &mut [u8]) -> Result<usize, ClientError> {
        self.stream.set_deadline(self.limits.deadline.get());
        loop {
            match &mut self.framing {
                Framing::UntilClosed => return self.stream.read_into(buffer),
                Framing::Length(0) => return Ok(0),
                Framing::ChunkSize => {
                    self.framing = match length(&self.stream.read_line()?, 16)? {
                        // A chunk of size zero ends the body. Any trailers are left unread.
                        0 => Framing::Length(0),
                        size => Framing::Chunk(size),
                    };
                }
                // The data of a chunk must be followed directly by a line break.
                Framing::Chunk(0) if self.stream.read_line()?.is_empty() => {
                    self.framing = Framing::ChunkSize;
                }
                Framing::Chunk(0) => return Err(malformed("a chunk is longer than announced")),
                Framing::Length(left) | Framing::Chunk(left) => {
                    // Call `peek` first, so that a connection that closes too early is an error.
                    // `read_into` would return 0, which would look like the end of the body.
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
