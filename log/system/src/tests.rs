//! The same tests for both versions.

macro_rules! tests_of {
    ($version:ident) => {
        mod $version {
            use std::fs::{self, File};
            use std::io::{self, Read, Seek, Write};
            use std::net::{TcpListener, TcpStream};
            use std::os::unix::fs::{MetadataExt, symlink};
            use std::process::{self, Command, Stdio};
            use std::time::{Duration, Instant};

            use crate::EntryKind;
            use crate::$version::{files, memory, processes, sockets, timer};

            #[test]
            fn list_has_kinds_and_sizes_and_follows_no_link() {
                let directory = tempfile::tempdir().unwrap();
                let path = |name| directory.path().join(name);
                fs::write(path("a"), "12345").unwrap();
                fs::create_dir(path("b")).unwrap();
                symlink(path("b"), path("c")).unwrap();
                let mut entries = files::list(directory.path()).unwrap();
                entries.sort_by(|one, other| one.0.cmp(&other.0));
                let expected = [
                    ("a".to_owned(), EntryKind::File { size: 5 }),
                    ("b".to_owned(), EntryKind::Directory),
                    ("c".to_owned(), EntryKind::Other),
                ];
                assert_eq!(entries, expected);
                assert_eq!(files::list(&path("d")).unwrap_err().kind(), io::ErrorKind::NotFound);
                let size = |name| files::regular_file_size(&File::open(path(name)).unwrap());
                assert_eq!(["a", "b"].map(|name| size(name).unwrap()), [Some(5), None]);
            }

            #[test]
            fn allocation_and_advice_keep_the_content_of_an_anonymous_file() {
                let mut file = files::anonymous_file().unwrap();
                assert_eq!(file.metadata().unwrap().nlink(), 0);
                file.write_all(&[7; 10_000]).unwrap();
                files::allocate(&file, 0..100).unwrap();
                files::prefetch(&file, 0..10_000).unwrap();
                files::evict(&file, 0..10_000).unwrap();
                files::start_writeback(&file);
                let mut content = Vec::new();
                file.rewind().and_then(|()| file.read_to_end(&mut content)).unwrap();
                assert_eq!(content, [7; 10_000]);
            }

            #[test]
            fn this_process_has_memory_and_descriptors() {
                let usage = processes::usage_of(process::id()).unwrap();
                assert!(usage.resident_size > 0 && usage.virtual_size > usage.resident_size);
                assert!(memory::ram_size().unwrap() > usage.resident_size);
                assert!(processes::descriptor_count().unwrap() >= 3);
                assert_eq!(processes::usage_of(i32::MAX.cast_unsigned()), None);
            }

            #[test]
            fn child_has_a_parent_until_it_ends() {
                let mut child = Command::new("cat").stdin(Stdio::piped()).spawn().unwrap();
                let id = child.id().cast_signed();
                let parent = || processes::parents().unwrap().get(&id).copied();
                assert_eq!(parent(), Some(process::id().cast_signed()));
                child.wait().unwrap();
                assert_eq!(parent(), None);
            }

            #[test]
            fn peer_of_a_reset_and_closed_socket_gets_an_error() {
                let listener = TcpListener::bind("127.0.0.1:0").unwrap();
                let mut client = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
                sockets::reset(listener.accept().unwrap().0).unwrap();
                let error = client.read(&mut [0]).unwrap_err();
                assert_eq!(error.kind(), io::ErrorKind::ConnectionReset);
            }

            #[test]
            fn timer_never_expires_early() {
                let (timer, descriptor) = timer::Timer::new().unwrap();
                rustix::io::ioctl_fionbio(&descriptor, false).unwrap();
                let mut expiries = File::from(descriptor);
                for delay in [1, 300, 2_000].map(Duration::from_micros) {
                    let began = Instant::now();
                    timer.set(delay).unwrap();
                    expiries.read_exact(&mut [0; 8]).unwrap();
                    assert!(began.elapsed() >= delay);
                }
            }
        }
    };
}

#[cfg(target_os = "linux")]
tests_of!(linux);
tests_of!(portable);
