#!/usr/bin/env python3
"""A stand-in for Cargo that compiles nothing. It uses the binaries of `cargo test --workspace`.

Packages, targets, features and profiles must exist, and each test filter must select a test.
"""

import argparse
import json
import os
import signal
import subprocess
import sys
from pathlib import Path

BUILD = Path.home() / "build"
CARGO = Path.home() / "toolchain/cargo"


def require(condition, message):
    if not condition:
        sys.exit(f"cargo: {message}")


def output(*command):
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout


def parse(words):
    parser = argparse.ArgumentParser(prog="cargo", allow_abbrev=False)
    parser.add_argument("command", choices=["build", "clippy", "install", "run", "test"])
    parser.add_argument("filter", nargs="?")
    for flag in ["workspace", "lib", "tests", "all-targets", "locked", "no-fail-fast"]:
        parser.add_argument(f"--{flag}", action="store_true")
    for option in ["test", "example", "path", "manifest-path", "features"]:
        parser.add_argument(f"--{option}")
    parser.add_argument("-p", dest="packages", action="append", default=[])
    parser.add_argument("--profile", default="dev")
    parser.add_argument("--release", dest="profile", action="store_const", const="release")
    parser.add_argument("--target", default="")
    parser.add_argument("--target-dir", default="target")
    return parser.parse_intermixed_args(words)


def select_packages(options):
    manifest = options.manifest_path or Path(options.path or ".", "Cargo.toml")
    query = ["metadata", "--no-deps", "--format-version=1", "--manifest-path", manifest]
    metadata = json.loads(output(CARGO, *query))
    packages = {it["name"]: it for it in metadata["packages"]}
    for name in options.packages:
        require(name in packages, f"there is no package {name}")
    members = metadata["workspace_members" if options.workspace else "workspace_default_members"]
    names = options.packages or [name for name, it in packages.items() if it["id"] in members]
    return [packages[name] for name in names]


def select_targets(options):
    packages = select_packages(options)
    features = set(options.features.split(",") if options.features else [])
    for name in features:
        require(any(name in it["features"] for it in packages), f"there is no feature {name}")
    targets = [target for package in packages for target in package["targets"]]
    return [it for it in targets if features.issuperset(it.get("required-features", []))]


def test_binary(target):
    """The newest executable whose list of dependencies begins with the target's source file."""
    source = os.path.relpath(target["src_path"])
    name = target["name"].replace("-", "_")
    named = BUILD.glob(f"build/*/*/out/{name}-*.d")
    lists = [it for it in named if it.read_text().split()[1] == source]
    binaries = [it.with_suffix("") for it in lists if it.with_suffix("").exists()]
    require(binaries, f"{source} is not built: run `cargo test --workspace --no-run` first")
    return max(binaries, key=os.path.getmtime)


def listed(binaries, arguments):
    lines = "".join(output(it, "--list", *arguments) for it in binaries).splitlines()
    return {line.removesuffix(": test") for line in lines if line.endswith(": test")}


def test(options, targets, arguments):
    kinds = [["lib"]] if options.lib else [["test"]] if options.test else [["lib"], ["test"]]
    targets = [it for it in targets if it["kind"] in kinds and it["test"]]
    binaries = [test_binary(it) for it in targets if options.test in (None, it["name"])]
    require(binaries, f"there is no test target {options.test}")
    arguments = [options.filter, *arguments] if options.filter else arguments
    if "--bench" in arguments:
        # This runs no test. `.ci/test` reads the kind of each test from the output.
        print("".join(output(it, *arguments) for it in binaries))
        return
    names = listed(binaries, arguments)
    if not {"--ignored", "--include-ignored"} & set(arguments):
        names -= listed(binaries, ["--ignored"])
    for word in arguments:
        require(word.startswith("-") or any(word in it for it in names), f"{word} selects no test")


def build(options, programs):
    """Links each program to its development build, or to `true` if it needs a feature."""
    profile = "debug" if options.profile == "dev" else options.profile
    directory = Path(options.target_dir, options.target, profile)
    directory.mkdir(parents=True, exist_ok=True)
    for program in programs:
        link = directory / program["name"]
        link.unlink(missing_ok=True)
        link.symlink_to("/bin/true" if "required-features" in program else BUILD / link.name)


def run(programs, arguments):
    """Runs a server until it prints its first line, and then presses Ctrl-C."""
    require(len(programs) == 1, "there must be exactly one binary to run")
    command = [BUILD / programs[0]["name"], *arguments]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as server:
        server.stdout.readline()
        server.send_signal(signal.SIGINT)
    sys.exit(server.returncode)


def main():
    words = sys.argv[1:]
    end = words.index("--") if "--" in words else len(words)
    options, arguments = parse(words[:end]), words[end + 1 :]
    section = f"[profile.{options.profile}]"
    require(section in Path("Cargo.toml").read_text(), f"Cargo.toml has no {section}")
    targets = select_targets(options)
    programs = [it for it in targets if it["kind"] == ["bin"]]
    if options.command == "test":
        test(options, targets, arguments)
    elif options.example:
        examples = [it["name"] for it in targets if it["kind"] == ["example"]]
        require(options.example in examples, f"there is no example {options.example}")
    elif options.command == "run":
        run(programs, arguments)
    elif options.command != "clippy":
        require(programs, "these packages and features have no binary")
        build(options, programs)


main()
