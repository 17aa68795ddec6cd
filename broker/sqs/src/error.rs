//! The errors of SQS.

use synod_wire::ErrorCode;
use synod_wire::jobs::{JobError, ReceiptError};

pub(crate) type Result<T> = std::result::Result<T, Error>;

/// Most characters of a message, which may quote the request.
const MESSAGE_LENGTH: usize = 500;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Error {
    pub(crate) kind: Kind,
    pub(crate) message: String,
}

/// The names are those of the protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    AccessDenied,
    BatchEntryIdsNotDistinct,
    BatchRequestTooLong,
    EmptyBatchRequest,
    IncompleteSignature,
    InternalFailure,
    InvalidAction,
    InvalidAttributeName,
    InvalidAttributeValue,
    InvalidBatchEntryId,
    InvalidClientTokenId,
    InvalidMessageContents,
    InvalidParameterValue,
    MissingAction,
    MissingAuthenticationToken,
    MissingParameter,
    QueueDoesNotExist,
    QueueNameExists,
    ReceiptHandleIsInvalid,
    RequestThrottled,
    ResourceNotFoundException,
    SerializationException,
    ServiceUnavailable,
    SignatureDoesNotMatch,
    TooManyEntriesInBatchRequest,
    UnsupportedOperation,
}

impl Kind {
    pub(crate) fn error(self, message: impl AsRef<str>) -> Error {
        Error { kind: self, message: message.as_ref().chars().take(MESSAGE_LENGTH).collect() }
    }

    pub(crate) fn status(self) -> u16 {
        match self {
            Kind::AccessDenied
            | Kind::InvalidClientTokenId
            | Kind::MissingAuthenticationToken
            | Kind::RequestThrottled
            | Kind::SignatureDoesNotMatch => 403,
            Kind::ResourceNotFoundException => 404,
            Kind::InternalFailure => 500,
            Kind::ServiceUnavailable => 503,
            _ => 400,
        }
    }

    pub(crate) fn is_senders_fault(self) -> bool {
        self.status() < 500
    }

    pub(crate) fn fault(self) -> &'static str {
        if self.is_senders_fault() { "Sender" } else { "Receiver" }
    }

    /// The `__type` of the JSON protocol. The errors that all AWS services share have other names
    /// there than in the query protocol.
    pub(crate) fn json_type(self) -> String {
        let shared = match self {
            Kind::AccessDenied => "AccessDeniedException",
            Kind::IncompleteSignature => "IncompleteSignatureException",
            Kind::InvalidClientTokenId => "UnrecognizedClientException",
            Kind::InvalidParameterValue => "InvalidParameterValueException",
            Kind::MissingAuthenticationToken => "MissingAuthenticationTokenException",
            Kind::MissingParameter => "MissingRequiredParameterException",
            Kind::SerializationException => "SerializationException",
            Kind::SignatureDoesNotMatch => "InvalidSignatureException",
            _ => return format!("com.amazonaws.sqs#{self:?}"),
        };
        format!("com.amazon.coral.service#{shared}")
    }

    /// The code of the query protocol, which SDKs still show to applications.
    pub(crate) fn query_code(self) -> String {
        match self {
            Kind::QueueDoesNotExist => "AWS.SimpleQueueService.NonExistentQueue".into(),
            Kind::QueueNameExists => "QueueAlreadyExists".into(),
            Kind::BatchEntryIdsNotDistinct
            | Kind::BatchRequestTooLong
            | Kind::EmptyBatchRequest
            | Kind::InvalidBatchEntryId
            | Kind::TooManyEntriesInBatchRequest
            | Kind::UnsupportedOperation => format!("AWS.SimpleQueueService.{self:?}"),
            _ => format!("{self:?}"),
        }
    }
}

impl Error {
    pub(crate) fn invalid(message: impl AsRef<str>) -> Error {
        Kind::InvalidParameterValue.error(message)
    }
}

impl From<JobError> for Error {
    fn from(error: JobError) -> Error {
        let kind = match &error {
            JobError::NoQueue(name) => {
                return Kind::QueueDoesNotExist.error(format!("The queue {name} does not exist."));
            }
            JobError::Denied(..) => Kind::AccessDenied,
            JobError::Receipt(ReceiptError::Invalid | ReceiptError::Superseded) => {
                Kind::ReceiptHandleIsInvalid
            }
            JobError::Rejected(
                ErrorCode::TOPIC_AUTHORIZATION_FAILED | ErrorCode::GROUP_AUTHORIZATION_FAILED,
                _,
            ) => Kind::AccessDenied,
            JobError::Invalid(_) | JobError::Rejected(..) | JobError::Receipt(_) => {
                Kind::InvalidParameterValue
            }
            JobError::Throttled(_) => Kind::RequestThrottled,
            JobError::Unavailable(_) => Kind::ServiceUnavailable,
        };
        kind.error(error.to_string())
    }
}
