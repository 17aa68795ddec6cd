//! Resource usage of other processes.

use serde::Serialize;

use crate::error::BenchError;

/// What some processes have used so far, added up.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize)]
pub(crate) struct Usage {
    /// Processor time, in user and kernel mode.
    pub(crate) cpu_seconds: f64,
    /// Resident now, mapped files included: page cache that the kernel can take back.
    pub(crate) resident_size: u64,
    /// Resident now without mapped files.
    pub(crate) own_size: u64,
    /// The most that was ever resident.
    pub(crate) peak_resident_size: u64,
}

impl Usage {
    /// Of all these processes.
    ///
    /// # Errors
    /// [`BenchError::Process`] when one of them does not exist or is another user's.
    pub(crate) fn of(pids: &[u32]) -> Result<Self, BenchError> {
        let mut sum = Self::default();
        for &pid in pids {
            let one = synod_system::usage_of(pid)
                .ok_or_else(|| BenchError::Process(format!("cannot read process {pid}")))?;
            sum.cpu_seconds += one.cpu_seconds;
            sum.resident_size += one.resident_size;
            sum.own_size += one.own_size.unwrap_or(one.resident_size);
            sum.peak_resident_size += one.peak_resident_size.unwrap_or(one.resident_size);
        }
        Ok(sum)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn this_process_is_somewhere() {
        let usage = Usage::of(&[std::process::id()]).unwrap();
        assert!(usage.own_size > 0 && usage.resident_size > usage.own_size);
        assert!(usage.peak_resident_size >= usage.resident_size);
        assert!(Usage::of(&[u32::MAX]).is_err());
    }
}
