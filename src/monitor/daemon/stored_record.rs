//! The incident record as the attachment of a document has it (R78): JSON, compressed with zlib, in
//! base64.

use base64ct::{Base64, Encoding};
use miniz_oxide::deflate::core::{
    CompressorOxide, TDEFLFlush, compress_to_output, create_comp_flags_from_zip_params,
};
use miniz_oxide::inflate::decompress_to_vec_zlib_with_limit;
use quorate_alerting::record::Record;
use quorate_config::wire::attachment::incident_record;
use quorate_config::wire::chunks::chunks;
use quorate_config::wire::codec::quoted;
use quorate_protocol::types::Label;

/// The largest record as JSON, in bytes: all incidents that it may have, each for all contacts.
const RECORD_JSON_MAX: usize = 24 << 20;
const COMPRESSION_LEVEL: i32 = 3;
const WINDOW_BITS: i32 = 15;
/// The incident record is compressed in independent blocks of about 8 KiB of JSON.
const BLOCK_BITS: u32 = 13;
/// A stored block without content (RFC 1951, section 3.2.4).
const EMPTY_BLOCK: [u8; 5] = [0, 0, 0, 0xff, 0xff];

/// The encoding of `record`; none for an empty one.
pub(crate) fn encode_record(record: &Record) -> Option<Label> {
    (*record != Record::default()).then(|| {
        let json = serde_json::to_vec(record).expect("a record always serializes");
        Base64::encode_string(&compress_in_blocks(&json)).into()
    })
}

/// One zlib stream, in which a change of `json` changes only the blocks that it touches, so that a
/// patch stays small. Each block is padded to whole groups of base64.
fn compress_in_blocks(json: &[u8]) -> Vec<u8> {
    let flags = create_comp_flags_from_zip_params(COMPRESSION_LEVEL, WINDOW_BITS, 0);
    let mut compressor = CompressorOxide::new(flags);
    let mut packed = Vec::new();
    let blocks = chunks(json, BLOCK_BITS).map(|block| (block, TDEFLFlush::Full));
    for (block, flush) in blocks.chain([(&[][..], TDEFLFlush::Finish)]) {
        while packed.len() % 3 != 0 {
            packed.extend(EMPTY_BLOCK);
        }
        let (_, taken) = compress_to_output(&mut compressor, block, flush, |bytes| {
            packed.extend_from_slice(bytes);
            true
        });
        assert_eq!(taken, block.len(), "a vector takes all output");
    }
    packed
}

/// Decodes the incident record in an attachment.
pub fn decode_record(content: Option<&Label>) -> Result<Record, String> {
    let Some(content) = incident_record(content) else { return Ok(Record::default()) };
    let packed = Base64::decode_vec(content).map_err(|error| error.to_string())?;
    let json = decompress_to_vec_zlib_with_limit(&packed, RECORD_JSON_MAX);
    serde_json::from_slice(&json.map_err(|error| error.to_string())?).map_err(|it| quoted(&it))
}
