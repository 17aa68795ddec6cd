//! Decodes, filters and prints the records of `synod consume`.

use std::io::{self, IsTerminal, Write};

use synod_client::Cluster;
use synod_client::admin::Admin;
use synod_client::consumer::ConsumerRecord;

use super::ConsumeArgs;
use crate::records::format::Format;
use crate::records::{Decoder, Decoding, Filter, Registry, json};
use crate::terminal::output::{Failure, complain, escaped_json};

pub(super) struct Printer {
    style: Style,
    filter: Filter,
    decoding: Decoding,
    /// Whether a record that cannot be decoded has been reported.
    has_warned: bool,
}

enum Style {
    Format(Format),
    Json { is_for_terminal: bool },
}

impl Printer {
    pub(super) fn new(args: &ConsumeArgs) -> Result<Self, Failure> {
        let file = args.schema_registry_password_file.as_deref();
        let open = |url| Registry::new(&Registry::url_with_password(url, file)?);
        let registry = args.schema_registry.as_deref().map(open).transpose();
        let registry = registry.map_err(Failure::Usage)?.map(Into::into);
        let decoders = if uses_built_in_registry(args) {
            [Decoder::Raw; 2]
        } else {
            [args.key_decoder, args.value_decoder]
        };
        let decoding = Decoding::new(registry, decoders).map_err(Failure::usage)?;
        let mut filter = Filter::default();
        let conditions = [&args.key, &args.header, &args.contains, &args.path, &args.matches];
        for (kind, texts) in Filter::KINDS.into_iter().zip(conditions) {
            texts.iter().try_for_each(|text| filter.add(kind, text)).map_err(Failure::Usage)?;
        }
        Ok(Self { style: Style::new(args)?, filter, decoding, has_warned: false })
    }

    pub(super) fn connect(&mut self, args: &ConsumeArgs, cluster: &Cluster) -> Result<(), Failure> {
        if uses_built_in_registry(args) {
            let registry = Registry::built_in(Admin::new(cluster.clone()), false);
            let decoding =
                Decoding::new(Some(registry.into()), [args.key_decoder, args.value_decoder]);
            self.decoding = decoding.map_err(Failure::usage)?;
        }
        Ok(())
    }

    /// Prints at most `limit` of the records, and returns how many.
    pub(super) async fn write_all(
        &mut self,
        out: &mut impl Write,
        records: &[ConsumerRecord],
        limit: u64,
    ) -> Result<u64, Failure> {
        let (decodes, mut count) = (self.decoding.applies_to(records), 0);
        for record in records {
            if count == limit {
                break;
            } else if !decodes {
                count += self.write_if_matching(out, record)?;
                continue;
            }
            let mut record = record.clone();
            let skipped =
                self.decoding.decode_record(&mut record).await.map_err(Failure::failed)?;
            if let Some(reason) = skipped.filter(|_| !self.has_warned) {
                let place =
                    format!("{}-{}, offset {}", record.topic, record.partition, record.offset);
                complain(&format!("{place}: {reason}; such data is printed unchanged"));
                self.has_warned = true;
            }
            count += self.write_if_matching(out, &record)?;
        }
        out.flush()?;
        Ok(count)
    }

    fn write_if_matching(&self, out: &mut impl Write, record: &ConsumerRecord) -> io::Result<u64> {
        if self.filter.matches(record) { self.style.write(out, record).map(|()| 1) } else { Ok(0) }
    }
}

fn uses_built_in_registry(args: &ConsumeArgs) -> bool {
    args.schema_registry.is_none()
        && (args.decode || [args.key_decoder, args.value_decoder].contains(&Decoder::Schema))
}

impl Style {
    fn new(args: &ConsumeArgs) -> Result<Self, Failure> {
        let is_for_terminal = io::stdout().is_terminal();
        if args.json {
            return Ok(Self::Json { is_for_terminal });
        }
        let format = match &args.format {
            Some(format) => Format::parse(format, args.null),
            None => {
                let delimiter = args.delimiter.as_deref().unwrap_or("\\n");
                Format::plain(args.key_delimiter.as_deref(), delimiter, args.null)
            }
        };
        format.map(|it| Self::Format(it.for_terminal(is_for_terminal))).map_err(Failure::usage)
    }

    fn write(&self, out: &mut impl Write, record: &ConsumerRecord) -> io::Result<()> {
        match self {
            Self::Format(format) => format.write(out, record),
            Self::Json { is_for_terminal: false } => json::write_record(out, record),
            Self::Json { is_for_terminal: true } => {
                let mut line = Vec::new();
                json::write_record(&mut line, record)?;
                out.write_all(escaped_json(&String::from_utf8_lossy(&line)).as_bytes())
            }
        }
    }
}
