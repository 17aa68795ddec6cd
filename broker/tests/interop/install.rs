//! Installs client software once, under a file lock, into `target/interop`.

use std::env;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;

/// Where everything lands: `TEST_INTEROP_DIR`, or `target/interop` of the workspace.
pub(crate) fn root() -> PathBuf {
    match env::var("TEST_INTEROP_DIR") {
        Ok(dir) => PathBuf::from(dir),
        Err(_) => Path::new(env!("CARGO_MANIFEST_DIR")).join("../target/interop"),
    }
}

/// Folder of the client drivers.
pub(crate) fn drivers() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/interop/clients")
}

/// Returns the folder with what `install` puts there. It is made once for each `recipe`; tests that
/// come meanwhile, also of other processes, wait. A half-made folder never counts.
pub(crate) fn once(name: &str, recipe: &str, install: impl FnOnce(&Path)) -> PathBuf {
    assert!(
        env::args().any(|arg| arg == "--ignored" || arg == "--include-ignored"),
        "`cargo test` must not need {name}: mark this test with #[ignore = \"interop\"]"
    );
    let root = root();
    fs::create_dir_all(&root).expect("target/interop can be created");
    let root = root.canonicalize().expect("target/interop exists");
    let lock = File::create(root.join(format!("{name}.lock"))).expect("a lock file");
    lock.lock().expect("a file lock");
    let done = root.join(format!("{name}-{:08x}", crc_fast::crc32_iscsi(recipe.as_bytes())));
    if !done.exists() {
        let partial = root.join(format!("{name}-partial"));
        if partial.exists() {
            fs::remove_dir_all(&partial).expect("an unfinished installation can be removed");
        }
        fs::create_dir_all(&partial).expect("a folder to install into");
        install(&partial);
        fs::rename(&partial, &done).expect("a finished installation can be renamed");
    }
    done
}

/// Runs an installing command; it must work. Returns what it printed.
fn run(command: &mut Command, hint: &str) -> String {
    let shown = format!("{command:?}");
    match command.output() {
        Ok(output) if output.status.success() => {
            String::from_utf8_lossy(&output.stdout).into_owned()
        }
        Ok(output) => panic!(
            "{hint}\n{shown}: {}\n{}{}",
            output.status,
            String::from_utf8_lossy(&output.stdout),
            String::from_utf8_lossy(&output.stderr)
        ),
        Err(error) => panic!("{hint}\n{shown}: {error}"),
    }
}

/// Installs the pinned packages of a requirements file. Returns the folder for `PYTHONPATH`.
pub(crate) fn python(requirements: &str) -> PathBuf {
    let file = drivers().join("python").join(requirements);
    let recipe = fs::read_to_string(&file).expect("a requirements file");
    once(requirements.trim_end_matches(".txt"), &recipe, |dir| {
        let hint = "pip cannot install (is pip present and the package index reachable?)";
        let mut pip = Command::new("python3");
        pip.args(["-m", "pip", "install", "--quiet", "--root-user-action=ignore", "--no-deps"]);
        run(pip.arg("--target").arg(dir).arg("--requirement").arg(&file), hint);
    })
}

/// Installs kafkajs. Returns the folder that holds `node_modules`.
pub(crate) fn node() -> PathBuf {
    npm("kafkajs", &drivers().join("node"))
}

/// Installs the locked packages of a folder. Returns the folder that holds `node_modules`.
pub(crate) fn npm(name: &str, source: &Path) -> PathBuf {
    let recipe = fs::read_to_string(source.join("package-lock.json")).expect("a lock file");
    once(name, &recipe, |dir| {
        for name in ["package.json", "package-lock.json"] {
            fs::copy(source.join(name), dir.join(name)).expect("package files can be copied");
        }
        let hint = "npm cannot install (is npm present and the registry reachable?)";
        let mut npm = Command::new("npm");
        npm.args(["ci", "--silent", "--no-fund", "--no-audit"]).current_dir(dir);
        run(&mut npm, hint);
    })
}

/// Builds the driver of franz-go and kafka-go. Returns its path.
pub(crate) fn go() -> PathBuf {
    go_program("franz-go", &drivers().join("go"))
}

/// Builds the Go program in a folder. Returns its path.
pub(crate) fn go_program(name: &str, source: &Path) -> PathBuf {
    let files = fs::read_dir(source).expect("a folder").flatten();
    let files = files.filter(|it| it.file_name().to_string_lossy().split('.').any(|it| it == "go"));
    let mut texts =
        Vec::from_iter(files.map(|it| fs::read_to_string(it.path()).expect("a Go file")));
    texts.sort();
    let dir = once(name, &texts.concat(), |dir| {
        let hint = "go cannot build (is Go present and the module proxy reachable?)";
        let mut go = Command::new("go");
        go.args(["build", "-mod=readonly", "-o"]).arg(dir.join("driver")).arg(".");
        run(go.current_dir(source), hint);
    });
    dir.join("driver")
}

/// Builds franz-go's own tests. Returns the folder of their binary, `kgo.test`, and source, `kgo`.
pub(crate) fn franz_go_suite() -> PathBuf {
    const PACKAGE: &str = "github.com/twmb/franz-go/pkg/kgo";
    let driver = drivers().join("go");
    let recipe = fs::read_to_string(driver.join("go.mod")).expect("the driver's module");
    once("franz-go-suite", &recipe, |dir| {
        let modules = dir.join("modules");
        let go = |args: &[&str]| {
            let mut go = Command::new("go");
            go.args(args).current_dir(&driver).env("GOFLAGS", "-modcacherw");
            go.env("GOMODCACHE", &modules);
            go
        };
        let hint = "go cannot build (is Go present and the module proxy reachable?)";
        let binary = dir.join("kgo.test");
        run(go(&["test", "-c", "-mod=readonly", "-o"]).arg(binary).arg(PACKAGE), hint);
        let source = run(&mut go(&["list", "-f", "{{.Dir}}", PACKAGE]), hint);
        fs::rename(source.trim(), dir.join("kgo")).expect("the package's source can be moved");
        fs::remove_dir_all(&modules).expect("the rest can be removed");
    })
}

/// Builds librdkafka with its own tests, from this version of the crate that brings its source.
/// Returns the folder that `librdkafka` is in.
pub(crate) fn librdkafka_suite(version: &str) -> PathBuf {
    let manifest = format!(
        "[package]\nname = \"suite\"\nedition = \"2024\"\n[workspace]\n\
        [lib]\npath = \"/dev/null\"\n[dependencies]\nrdkafka-sys = \"={version}\"\n"
    );
    once("librdkafka-suite", &manifest, |dir| {
        fs::write(dir.join("Cargo.toml"), &manifest).expect("a manifest");
        let hint = "cargo cannot fetch the source (is the registry reachable?)";
        run(Command::new("cargo").args(["vendor", "crates"]).current_dir(dir), hint);
        let source = dir.join("librdkafka");
        let crates = dir.join("crates");
        fs::rename(crates.join("rdkafka-sys/librdkafka"), &source).expect("the crate's source");
        fs::remove_dir_all(crates).expect("the rest can be removed");
        let hint = "librdkafka cannot be built (are a C and a C++ compiler, make, and the headers \
            of OpenSSL and zlib there?)";
        // Some of its tests read the library's statistics with these headers.
        let headers = debian("rapidjson", &["rapidjson-dev"]).join("usr/include");
        let at = |program: &str, args: &[&str]| {
            let mut command = Command::new(program);
            command.args(args).current_dir(&source).env("CPLUS_INCLUDE_PATH", &headers);
            command
        };
        let options = [
            "configure",
            "--disable-curl",
            "--disable-gssapi",
            "--disable-zstd",
            "--disable-optimization",
        ];
        run(&mut at("bash", &options), hint);
        run(&mut at("make", &["-j2", "libs"]), hint);
        run(&mut at("make", &["-j2", "-C", "tests", "build"]), hint);
    })
}

/// Resolves Apache Kafka's jars as the oracle does. Returns a class path.
pub(crate) fn java() -> String {
    let oracle = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/oracle");
    let recipe = fs::read_to_string(oracle.join("pom.xml")).expect("the oracle's pom.xml");
    let dir = once("java", &recipe, |dir| {
        let hint = "the jars cannot be resolved (are Java 25, Maven and the repository there?)";
        run(Command::new(oracle.join("oracle")).arg("jars").env("TEST_ORACLE_DIR", dir), hint);
    });
    format!("{}/jars/*", dir.display())
}

/// Compiles the driver of the Java client. Returns a class path that has Apache Kafka's jars too.
pub(crate) fn java_driver() -> String {
    let jars = java();
    let sources = ["AppInfoParser.java", "Driver.java", "Combined.java", "Probe.java", "Work.java"]
        .map(|name| drivers().join("java").join(name));
    let texts =
        sources.each_ref().map(|file| fs::read_to_string(file).expect("a Java source file"));
    let recipe = texts.concat() + &jars;
    let dir = once("java-driver", &recipe, |dir| {
        let hint = "the driver cannot be compiled (is a Java development kit there?)";
        run(Command::new("javac").args(["-cp", &jars, "-d"]).arg(dir).args(&sources), hint);
    });
    format!("{}:{jars}", dir.display())
}

/// Fetches the tests of Kafka Streams, in the oracle's version. Returns a complete class path.
pub(crate) fn streams_tests() -> String {
    let pom = include_str!("../oracle/pom.xml");
    let version = pom.split('<').find_map(|tag| tag.strip_prefix("kafka.version>"));
    let version = version.expect("the oracle's version");
    let artifacts = [
        format!("org.apache.kafka:kafka-streams:{version}:jar:test"),
        format!("org.apache.kafka:kafka-streams:{version}:jar:test-fixtures"),
        format!("org.apache.kafka:kafka-clients:{version}:jar:test-fixtures"),
    ];
    with_jars("streams-tests", &artifacts)
}

/// Fetches Java's Avro. Returns a complete class path: Kafka's jars have its dependencies.
pub(crate) fn avro() -> String {
    with_jars("avro", &["org.apache.avro:avro:1.12.2".into()])
}

/// A class path with Kafka's jars and these artifacts.
fn with_jars(name: &str, artifacts: &[String]) -> String {
    let dir = once(name, &artifacts.concat(), |dir| {
        for artifact in artifacts {
            let mut maven = Command::new("mvn");
            maven.args([
                "-q",
                "-B",
                "org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy",
            ]);
            maven.arg(format!("-Dartifact={artifact}"));
            maven.arg(format!("-DoutputDirectory={}", dir.display()));
            run(maven.current_dir(dir), "Maven cannot fetch a jar (is the repository reachable?)");
        }
    });
    format!("{}:{}/*", java(), dir.display())
}

/// Unpacks Debian's kcat with librdkafka. Returns the folder that stands for `/`.
pub(crate) fn kcat() -> PathBuf {
    debian("kcat", &["kcat", "librdkafka1", "libyajl2"])
}

/// Unpacks Debian's Prometheus. Returns the folder that stands for `/`.
pub(crate) fn prometheus() -> PathBuf {
    debian("prometheus", &["prometheus"])
}

/// Unpacks Debian's etcdctl. Returns the folder that stands for `/`.
pub(crate) fn etcdctl() -> PathBuf {
    debian("etcdctl", &["etcd-client"])
}

/// Builds the etcd that the measurements pin. Returns its path.
pub(crate) fn etcd() -> PathBuf {
    let module = Path::new(env!("CARGO_MANIFEST_DIR")).join("../benches/kv");
    let recipe = fs::read_to_string(module.join("go.mod")).expect("the module");
    let dir = once("etcd", &recipe, |dir| {
        let hint = "go cannot build (is Go present and the module proxy reachable?)";
        let mut go = Command::new("go");
        go.args(["build", "-o"]).arg(dir.join("etcd")).arg("go.etcd.io/etcd/server/v3");
        run(go.current_dir(&module), hint);
    });
    dir.join("etcd")
}

/// Installs conda-forge's builds of Kubernetes and Helm. Returns the folder of their programs.
pub(crate) fn kubernetes() -> PathBuf {
    const PACKAGES: &str =
        "kubernetes-server=1.34.3 kubernetes-client=1.34.3 kubernetes-helm=4.2.0";
    const PROGRAMS: &str = "kube-apiserver kube-controller-manager kube-scheduler kubectl helm";
    conda("kubernetes", PACKAGES, PROGRAMS)
}

/// The server of MinIO.
pub(crate) fn minio() -> PathBuf {
    conda("minio", "minio-server=2025.01.20.14.49.07", "minio").join("minio")
}

/// The client of MinIO.
pub(crate) fn mc() -> PathBuf {
    conda("mc", "minio-client=2025.08.13.08.35.41", "mc").join("mc")
}

/// A directory with self-contained programs from conda-forge.
fn conda(name: &str, packages: &str, programs: &str) -> PathBuf {
    once(name, &[packages, programs].concat(), |dir| {
        let hint = "micromamba cannot install a package (is micromamba on the PATH, and \
            conda-forge reachable?)";
        let work = dir.join("micromamba");
        let mut micromamba = Command::new("micromamba");
        micromamba.args(["create", "--yes", "--quiet", "--no-deps", "--override-channels"]);
        micromamba.args(["--channel", "conda-forge", "--prefix"]).arg(work.join("env"));
        run(micromamba.arg("--root-prefix").arg(work.join("root")).args(packages.split(' ')), hint);
        for program in programs.split(' ') {
            fs::copy(work.join("env/bin").join(program), dir.join(program)).expect(program);
        }
        fs::remove_dir_all(work).expect("the rest can be removed");
    })
}

/// Unpacks packages in the versions that this machine's distribution has now.
fn debian(name: &str, packages: &[&str]) -> PathBuf {
    once(name, &packages.join(" "), |dir| {
        let hint = "apt-get cannot download (is this Debian or Ubuntu, and its archive reachable?)";
        // Package lists of our own: the machine's may be missing or old, and are root's to renew.
        let apt = || {
            let mut apt = Command::new("apt-get");
            for (key, folder) in [("Dir::State::lists", "lists"), ("Dir::Cache", "cache")] {
                apt.arg("-o").arg(format!("{key}={}", dir.join(folder).display()));
            }
            apt.current_dir(dir);
            apt
        };
        for folder in ["lists/partial", "cache/archives/partial"] {
            fs::create_dir_all(dir.join(folder)).expect("a folder for apt-get");
        }
        run(apt().arg("update"), hint);
        run(apt().arg("download").args(packages), hint);
        for entry in fs::read_dir(dir).expect("downloaded packages") {
            let package = entry.expect("a downloaded package").path();
            if package.extension().is_some_and(|extension| extension == "deb") {
                run(Command::new("dpkg").arg("-x").arg(&package).arg(dir), "dpkg cannot unpack");
            }
        }
        for folder in ["lists", "cache"] {
            fs::remove_dir_all(dir.join(folder)).expect("apt-get's folders");
        }
    })
}
