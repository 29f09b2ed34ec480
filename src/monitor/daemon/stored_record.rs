//! Encodes and decodes the incident record, which is replicated as an attachment of cluster.yaml
//! (R78). The format is JSON, compressed with zlib and then encoded in Base64.

use base64ct::{Base64, Encoding};
use miniz_oxide::deflate::core::{
    CompressorOxide, TDEFLFlush, compress_to_output, create_comp_flags_from_zip_params,
};
use miniz_oxide::inflate::decompress_to_vec_zlib_with_limit;
use quorate_alerting::record::Record;
use quorate_protocol::types::Label;
use quorate_wire::attachment::incident_record;
use quorate_wire::chunks::chunks;
use quorate_wire::codec::quoted;

/// The size limit for a record as JSON, in bytes. It allows for the maximum number of incidents,
/// each with all contacts as recipients.
const RECORD_JSON_MAX: usize = 24 << 20;
const COMPRESSION_LEVEL: i32 = 3;
/// The base-2 logarithm of the zlib window size. A positive value also selects the zlib header.
const WINDOW_BITS: i32 = 15;
/// The base-2 logarithm of the size of a block. The incident record is compressed in independent
/// blocks of about 8 KiB of JSON.
const BLOCK_BITS: u32 = 13;
/// An empty, uncompressed deflate block, which serves as padding (RFC 1951, section 3.2.4).
const EMPTY_BLOCK: [u8; 5] = [0, 0, 0, 0xff, 0xff];

/// Encodes `record`. Returns `None` for an empty record.
pub(crate) fn encode_record(record: &Record) -> Option<Label> {
    (*record != Record::default()).then(|| {
        let json = serde_json::to_vec(record).expect("a record always serializes");
        Base64::encode_string(&compress_in_blocks(&json)).into()
    })
}

/// Compresses `json` into one zlib stream of independent blocks. A small change of `json` then
/// changes only a small part of the result, and only that part has to be sent to the other nodes.
///
/// The result is later encoded in Base64, which works on groups of three bytes. Each block is
/// padded to a multiple of three bytes, so that its Base64 text does not depend on the blocks
/// before it.
fn compress_in_blocks(json: &[u8]) -> Vec<u8> {
    let flags = create_comp_flags_from_zip_params(COMPRESSION_LEVEL, WINDOW_BITS, 0);
    let mut compressor = CompressorOxide::new(flags);
    let mut packed = Vec::new();

    // Compress each block with a full flush, so that the next block does not refer to earlier data.
    // The final, empty block ends the stream.
    //
    // Before each block, append `EMPTY_BLOCK` until the output is a multiple of three bytes. The
    // block then starts at the boundary of a Base64 group.
    let blocks = chunks(json, BLOCK_BITS).map(|block| (block, TDEFLFlush::Full));
    for (block, flush) in blocks.chain([(&[][..], TDEFLFlush::Finish)]) {
        while packed.len() % 3 != 0 {
            packed.extend(EMPTY_BLOCK);
        }
        // The callback returns true to accept the output.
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
