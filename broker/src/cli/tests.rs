use super::*;

fn parse(line: &str) -> Result<Cli, clap::Error> {
    super::parse(&mut line.split(' ').map(OsString::from).collect())
}

fn error_of(line: &str) -> String {
    let mut args: Vec<OsString> = line.split(' ').map(OsString::from).collect();
    let error = super::parse(&mut args).expect_err(line);
    one_line(&error, &named(&args))
}

#[test]
fn the_command_line_is_consistent() {
    Cli::command().debug_assert();
}

#[test]
fn commands_parse() {
    for line in [
        "synod serve",
        "synod serve --config f --node-id 1 --data-dir d --listen 127.0.0.1:0 --advertise a:1 \
         --peer-listen [::1]:0 --http-listen b:2 --cluster 1@a:1,2@b:2 --rack r --shards 2",
        "synod serve --set a=b --set c=d=e",
        "synod config check --config f --json",
        "synod config show-default",
        "synod completions zsh",
        "synod version",
        "synod topic list --json -b [::1]:9092",
        "synod consume t -o -5 -e -c 1 -J",
        "synod cluster info",
        "synod log dump --records --json 00000000000000000000.log",
    ] {
        parse(line).unwrap_or_else(|error| panic!("{line}: {error}"));
    }
}

#[test]
fn released_names_parse_like_the_current_ones() {
    for (released, current) in [
        ("topic move t --to 1,2", "topic reassign t --to 1,2"),
        ("cluster moves --wait", "cluster reassignments --wait"),
        ("cluster remove 3", "cluster decommission 3"),
        ("topic create t --replicas 2", "topic create t --replication-factor 2"),
        ("topic create t -r 2", "topic create t --replication-factor 2"),
        ("bench produce --replicas 2", "bench produce --replication-factor 2"),
        ("topic list --tls-authority ca.pem", "topic list --tls-ca ca.pem"),
        ("topic list --tls-certificate c.pem", "topic list --tls-cert c.pem"),
        ("profile set p --tls-authority ca.pem", "profile set p --tls-ca ca.pem"),
        ("doctor --http-authority ca.pem", "doctor --http-ca ca.pem"),
    ] {
        let parsed = |line| format!("{:?}", parse(&format!("synod {line}")).expect(line));
        assert_eq!(parsed(released), parsed(current));
    }
}

#[test]
fn alternative_forms_parse_like_the_standard_ones() {
    for (alternative, standard) in [
        ("-b a:1 topic list", "topic list -b a:1"),
        ("-ba:1 -J topic --timeout=3 ls", "topic list -b a:1 -J --timeout 3"),
        ("--tls --user topic group ls", "group list --tls --user topic"),
        ("--tls false --profile p consume t", "consume t --tls=false --profile p"),
        ("--endpoints a:1 lock l -- x --tls true", "lock --endpoints a:1 l -- x --tls true"),
        ("cluster health --wait 60", "cluster health --wait=60"),
        ("cluster drain --wait 60 3", "cluster drain 3 --wait=60"),
        ("cluster drain 3 --wait 0.5", "cluster drain 3 --wait=0.5"),
        ("topic alter t -r 3 --wait 60", "topic alter t -r 3 --wait=60"),
        ("topic reassign --wait 60 t --to 1", "topic reassign t --to 1 --wait=60"),
        ("topics --bootstrap-server a:1 --list", "topic list -b a:1"),
        ("topic --topic t --create --partitions 3", "topic create t -p 3"),
        ("topic describe --topic=t --topic u", "topic describe t u"),
        ("topic alter-config t --config a=b --delete c", "topic alter t --set a=b --unset c"),
        ("groups --describe --group g", "group describe g"),
        ("group lag g --watch", "group describe g --watch"),
        ("group seek --group g --topic t --to-latest", "group reset g -t t --to-latest"),
        ("consume t -n 3", "consume t -c 3"),
        ("consume t --max-messages 3", "consume t -c 3"),
    ] {
        let parsed = |line| format!("{:?}", parse(&format!("synod {line}")).expect(line));
        assert_eq!(parsed(alternative), parsed(standard));
    }
}

#[test]
fn a_number_after_wait_stays_the_positional_argument_if_the_command_needs_one() {
    for (line, meaning) in [
        ("cluster drain --wait 3", "cluster drain 3 --wait"),
        ("-b a:1 cluster drain --wait 3", "cluster drain 3 --wait -b a:1"),
        ("topic move --wait 60 --to 1", "topic reassign 60 --to 1 --wait"),
    ] {
        let parsed = |line| format!("{:?}", parse(&format!("synod {line}")).expect(line));
        assert_eq!(parsed(line), parsed(meaning));
    }
}

#[test]
fn errors_of_alternative_forms_name_the_cause_or_the_counterpart() {
    for (line, expected) in [
        ("cluster health --wait 0", "invalid value '0' for '--wait"),
        ("-b a:1 topic lst", "unrecognized subcommand 'lst'"),
        ("-b a:1 version", "unexpected argument '-b' found"),
        ("ls", "(use synod topic list or synod group list); see synod --help"),
        ("topic --alter --topic t --partitions 6", "(use synod topic add-partitions"),
        ("group --reset-offsets --group g", "(use synod group reset"),
        ("topic consume t --property print.key=true", "use --key-delimiter"),
        ("-X brokers=a:1 topic list", "(name the brokers with -b"),
        ("consume t --from-beginning -o end", "cannot be used with"),
        ("group seek g --to 42", "--to-offset"),
    ] {
        let error = error_of(&format!("synod {line}"));
        assert!(error.contains(expected), "{line}: {error}");
    }
}

#[test]
fn errors_are_one_line_that_says_what_to_do() {
    for (line, expected) in [
        (
            "synod serve --lisen a:1",
            "unexpected argument '--lisen' found (a similar argument exists: '--listen'); \
             see synod serve --help",
        ),
        (
            "synod serv",
            "unrecognized subcommand 'serv' (some similar subcommands exist: 'dev', 'user', 'serve'); \
             see synod --help",
        ),
        (
            "synod completions",
            "the following required arguments were not provided: <SHELL>; \
             see synod completions --help",
        ),
        (
            "synod serve --set x",
            "invalid value 'x' for '--set <KEY=VALUE>': expected KEY=VALUE, such as \
             limits.connections=500; see synod serve --help",
        ),
        (
            "synod group reset g --shift much",
            "invalid value 'much' for '--shift <N>': invalid digit found in string; \
             see synod group reset --help",
        ),
    ] {
        assert_eq!(error_of(line), expected);
    }
}

#[test]
fn every_command_has_help_and_serve_an_example() {
    fn visit(command: &clap::Command) {
        assert!(command.get_about().is_some(), "{} has no help", command.get_name());
        command.get_subcommands().for_each(visit);
    }
    visit(&Cli::command());
    let help = parse("synod serve --help").expect_err("help").render().to_string();
    assert!(help.contains("synod ready node=1 kafka=127.0.0.1:9092"), "{help}");
}

/// Every command and subcommand, with its full name in its usage line.
fn all_commands() -> Vec<clap::Command> {
    let mut program = Cli::command();
    program.build();
    let (mut all, mut pending) = (Vec::new(), vec![program]);
    while let Some(command) = pending.pop() {
        pending.extend(command.get_subcommands().filter(|it| it.get_name() != "help").cloned());
        all.push(command);
    }
    assert!(all.len() > 80, "only {} commands were found", all.len());
    all
}

#[test]
fn help_fits_80_columns() {
    for mut command in all_commands() {
        // Clap would wrap a long example in the middle, so the source text must fit as well.
        let examples = command.get_after_help().map(ToString::to_string).unwrap_or_default();
        let (short, long) = (command.render_help(), command.render_long_help());
        for line in format!("{examples}\n{short}\n{long}").lines() {
            assert!(line.chars().count() <= 80, "{}: {line}", command.get_name());
        }
    }
}

#[test]
fn help_lists_connection_flags_last_under_their_own_headings() {
    let is_common = |heading: &&str| ["Security:", "Connection:"].contains(heading);
    for mut command in all_commands() {
        let help = command.render_help().to_string();
        let examples = command.get_after_help().map(ToString::to_string).unwrap_or_default();
        let flags = help.lines().take(help.lines().count() - examples.lines().count());
        let headings = flags.filter(|line| !line.starts_with(' ') && line.ends_with(':'));
        assert!(headings.skip_while(|it| !is_common(it)).all(|it| is_common(&it)), "{help}");
        for flag in command.get_arguments() {
            let expected = match flag.get_id().as_str() {
                "command_config" | "tls" | "password_file" => "Security",
                "timeout" | "endpoints" => "Connection",
                _ => continue,
            };
            assert_eq!(flag.get_help_heading(), Some(expected), "{help}");
        }
    }
}

#[test]
fn completions_cover_the_commands() {
    let mut script = Vec::new();
    clap_complete::generate(clap_complete::Shell::Bash, &mut Cli::command(), "synod", &mut script);
    let script = String::from_utf8(script).expect("text");
    for word in ["serve", "show-default", "--http-listen", "produce", "consume"] {
        assert!(script.contains(word), "{word}");
    }
}
