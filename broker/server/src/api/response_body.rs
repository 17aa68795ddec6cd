//! The result of a handler: a message, or a form of it that is cheaper to produce.

use synod_wire::{EncodeError, ErrorCode, Frame, Message, encode_response};

/// A value that is sent as the message `M`.
pub(crate) trait ResponseBody<M> {
    fn raise_throttle(&mut self, ms: i32);

    fn each_error_code(&self, note: &mut impl FnMut(ErrorCode));

    fn into_frame(self, correlation_id: i32, version: i16) -> Result<Frame, EncodeError>;
}

impl<M: Message> ResponseBody<M> for M {
    fn raise_throttle(&mut self, ms: i32) {
        self.set_throttle(ms);
    }

    fn each_error_code(&self, note: &mut impl FnMut(ErrorCode)) {
        self.error_codes(note);
    }

    fn into_frame(self, correlation_id: i32, version: i16) -> Result<Frame, EncodeError> {
        encode_response(correlation_id, version, &self)
    }
}
