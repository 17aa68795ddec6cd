//! `--decode` of the commands that show or run jobs.

use clap::Args;
use synod_client::admin::Admin;
use synod_client::consumer::ConsumerRecord;

use crate::records::{Decoder, Decoding, Registry};
use crate::terminal::output::Failure;

#[derive(Clone, Copy, Debug, Args)]
pub(super) struct DecodeOption {
    /// Decode Avro, Protobuf and JSON Schema jobs to JSON with the cluster's schema registry
    #[arg(long)]
    decode: bool,
}

impl DecodeOption {
    /// If it `is_optional`, a job whose schema cannot be fetched stays as it is.
    pub(super) fn decoding(self, admin: &Admin, is_optional: bool) -> Result<Decoding, Failure> {
        let registry = self.decode.then(|| Registry::built_in(admin.clone(), is_optional).into());
        Decoding::new(registry, [Decoder::Auto; 2]).map_err(Failure::usage)
    }

    /// For jobs that are only shown.
    pub(super) async fn apply(
        self,
        admin: &Admin,
        records: impl Iterator<Item = &mut ConsumerRecord>,
    ) -> Result<(), Failure> {
        let decoding = self.decoding(admin, true)?;
        for record in records {
            decoding.decode_record(record).await.map_err(Failure::failed)?;
        }
        Ok(())
    }
}
