//! Reading and writing keys.

use bytes::Bytes;

use super::Header;
use crate::KeyRange;
use crate::schema::enums;

enums! {
    SortOrder { 0 None "NONE", 1 Ascend "ASCEND", 2 Descend "DESCEND" }
    SortTarget { 0 Key "KEY", 1 Version "VERSION", 2 Create "CREATE", 3 Mod "MOD", 4 Value "VALUE" }
    CompareResult { 0 Equal "EQUAL", 1 Greater "GREATER", 2 Less "LESS", 3 NotEqual "NOT_EQUAL" }
    CompareTarget {
        0 Version "VERSION", 1 Create "CREATE", 2 Mod "MOD", 3 Value "VALUE", 4 Lease "LEASE"
    }
}

crate::messages! {
    /// One version of a key. Its deletion has the key and `mod_revision` alone.
    KeyValue {
        1 key: Bytes,
        2 create_revision: i64,
        3 mod_revision: i64,
        4 version: i64,
        5 value: Bytes,
        6 lease: i64,
    }

    RangeRequest {
        1 key: Bytes,
        2 range_end: Bytes,
        3 limit: i64,
        4 revision: i64,
        5 sort_order: SortOrder,
        6 sort_target: SortTarget,
        7 serializable: bool,
        8 keys_only: bool,
        9 count_only: bool,
        10 min_mod_revision: i64,
        11 max_mod_revision: i64,
        12 min_create_revision: i64,
        13 max_create_revision: i64,
    }
    RangeResponse { 1 header: Header, 2 kvs: Vec<KeyValue>, 3 more: bool, 4 count: i64 }

    PutRequest {
        1 key: Bytes,
        2 value: Bytes,
        3 lease: i64,
        4 prev_kv: bool,
        5 ignore_value: bool,
        6 ignore_lease: bool,
    }
    PutResponse { 1 header: Header, 2 prev_kv: Option<KeyValue> }

    DeleteRangeRequest { 1 key: Bytes, 2 range_end: Bytes, 3 prev_kv: bool }
    DeleteRangeResponse { 1 header: Header, 2 deleted: i64, 3 prev_kvs: Vec<KeyValue> }

    /// Of the fields 4 to 8, the one counts that `target` names.
    Compare {
        1 result: CompareResult,
        2 target: CompareTarget,
        3 key: Bytes,
        4 version: i64,
        5 create_revision: i64,
        6 mod_revision: i64,
        7 value: Bytes,
        8 lease: i64,
        64 range_end: Bytes,
    }
    TxnRequest { 1 compare: Vec<Compare>, 2 success: Vec<RequestOp>, 3 failure: Vec<RequestOp> }
    TxnResponse { 1 header: Header, 2 succeeded: bool, 3 responses: Vec<ResponseOp> }

    CompactionRequest { 1 revision: i64 }

    /// Synod's own: how many bytes the keys with a prefix may take, and do.
    Quota { 1 prefix: Bytes, 2 limit: u64, 3 used: u64 }
    /// Sets a quota, or else lists all. A limit of 0 takes it away.
    QuotaRequest { 1 set: Option<Quota> }
    QuotaResponse { 1 header: Header, 2 quotas: Vec<Quota> }
}

crate::one_of! {
    RequestOp {
        1 request_range: Range(RangeRequest),
        2 request_put: Put(PutRequest),
        3 request_delete_range: DeleteRange(DeleteRangeRequest),
        4 request_txn: Txn(TxnRequest),
    }
    ResponseOp {
        1 response_range: Range(RangeResponse),
        2 response_put: Put(PutResponse),
        3 response_delete_range: DeleteRange(DeleteRangeResponse),
        4 response_txn: Txn(TxnResponse),
    }
}

impl KeyValue {
    pub fn is_deletion(&self) -> bool {
        self.version == 0
    }
}

impl From<KeyRange> for RangeRequest {
    fn from(KeyRange { key, end }: KeyRange) -> RangeRequest {
        RangeRequest { key, range_end: end, ..RangeRequest::default() }
    }
}

impl TxnRequest {
    /// Whether it changes nothing, however its comparisons come out.
    pub fn is_read_only(&self) -> bool {
        self.success.iter().chain(&self.failure).all(|operation| match operation {
            RequestOp::Range(_) | RequestOp::Unknown => true,
            RequestOp::Txn(nested) => nested.is_read_only(),
            RequestOp::Put(_) | RequestOp::DeleteRange(_) => false,
        })
    }
}
