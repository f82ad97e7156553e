//! Searches all that Vivat prints or serves for a secret, a password and the signature of a URL.
//!
//! Each credential is a marked text. The search cannot pass because nothing has happened: the
//! server refuses requests without the signature, commands write what they got into their results
//! in capitals, and the places that show URLs must show masked ones.

mod server;

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::{Command, Output};

use vivat_shared::ids::JobId;
use vivat_shared::schedule::{Missed, ScheduleSpec, Trigger};
use vivat_shared::submission::Submission;
use vivat_testkit::files::below;

use self::server::Server;
use crate::harness::{
    Cluster, Extras, Shape, Terminal, Ui, command, describe, free_address, output_of, web,
};

/// Each credential begins and ends with this, so that a cut one is found too.
const MARK: &str = "zq7x";
/// The mark as a log prints bytes.
const MARK_AS_BYTES: &str = "122, 113, 55, 120";
const SECRET: &str = "zq7x-secret-zq7x";
const SIGNATURE: &str = "zq7x-signature-zq7x";
const VARIABLE: &str = "zq7x-variable-zq7x";
const DATABASE: &str = "postgres://ada:zq7x-password-zq7x@db.invalid/shop";
const MASKED_QUERY: &str = "a.csv?***";
const MASKED_PASSWORD: &str = "postgres://***@db.invalid";

/// Says its arguments and variables in every way that is no result. It fails for the input `b`.
const SCRIPT: &str = r#"echo "at $2 and $3 with $TOKEN $API_TOKEN" >&2
echo "reporter:status:$2" >&2; echo "reporter:counter:seen,$3,1" >&2
echo "$2 $TOKEN $API_TOKEN" | tr a-z A-Z; ! grep -q fails "$1""#;

/// Everything that was shown, and where.
#[derive(Default)]
struct Shown(Vec<(String, String)>);

impl Shown {
    fn add(&mut self, place: impl Into<String>, text: impl Into<String>) {
        self.0.push((place.into(), text.into()));
    }

    /// Runs a command, and keeps what it prints.
    fn run(&mut self, mut command: Command, args: &[&str]) -> Output {
        let output = output_of(command.args(args));
        self.add(args.join(" "), describe(&output));
        output
    }

    fn add_files(&mut self, folder: &Path) {
        for file in below(folder) {
            let bytes = fs::read(&file).expect("the test owns it");
            let name = file.display().to_string();
            self.add(
                &name,
                format!("{name}\n{}", String::from_utf8_lossy(&bytes)),
            );
        }
    }

    /// Checks that no place has a mark, and that each of these places has its expected text.
    fn assert_masked(&self, expected: &[(&str, &str)]) {
        let mut leaks = Vec::new();
        for (place, text) in &self.0 {
            if let Some(at) = text.find(MARK).or_else(|| text.find(MARK_AS_BYTES)) {
                let start = text.floor_char_boundary(at.saturating_sub(120));
                let end = text.floor_char_boundary(at + 40);
                leaks.push(format!("{place:.60}: {:?}", &text[start..end]));
            }
        }
        let (count, all) = (leaks.len(), self.0.len());
        assert!(
            leaks.is_empty(),
            "{count} of {all} places:\n{}",
            leaks.join("\n")
        );

        for (wanted_place, wanted) in expected {
            let mut places = self
                .0
                .iter()
                .filter(|(place, _)| place.contains(wanted_place));
            let is_there = places.any(|(_, text)| text.contains(wanted));
            assert!(is_there, "`{wanted_place}` does not show `{wanted}`");
        }
    }
}

/// Returns the words of a line, and then arguments that have blanks.
fn words(line: &str, more: &[&str]) -> Vec<String> {
    let all = line.split(' ').chain(more.iter().copied());
    all.map(str::to_owned).collect()
}

fn borrowed(words: &[String]) -> Vec<&str> {
    words.iter().map(String::as_str).collect()
}

fn write_inputs(dir: &Path) {
    fs::create_dir_all(dir.join("keys")).expect("the test owns it");
    let secret = format!("owners = 'all'\n[env]\nTOKEN = '{SECRET}'\n");
    for (name, text) in [
        ("a", "works\n"),
        ("b", "fails\n"),
        ("keys/api.toml", &secret),
    ] {
        fs::write(dir.join(name), text).expect("the test owns it");
    }
}

/// Returns four jobs with their exit codes. Their results go to `output` with a number.
fn jobs(server: &Server, secret: &str, output: &str) -> [(Vec<String>, i32); 4] {
    let (table, gone) = (server.signed("a.csv"), server.signed("gone.csv"));
    let each = format!("--secret {secret} --max-attempts 1 --stdout {{name}}");
    let script = ["--", "sh", "-c", SCRIPT, "sh", "{}", DATABASE, &table];
    let hook = server.signed("hook");
    [
        (
            words(
                &format!("each {table} b {each} --keep-going --output {output}1"),
                &script,
            ),
            8,
        ),
        (
            words(
                &format!("each b {each} --notify {hook} --output {output}2"),
                &script,
            ),
            1,
        ),
        (
            words(
                &format!("sql --parts-format delta --comment {table} --output {output}3"),
                &[&format!(
                    "select n, day from '{table}' where day <> '{DATABASE}'"
                )],
            ),
            0,
        ),
        (
            words(
                &format!("sql --notify {gone} --output {output}4"),
                &[&format!("select n from '{table}' where nothing = 1")],
            ),
            2,
        ),
    ]
}

#[test]
fn commands_without_a_cluster_show_no_credential() {
    let (server, dir) = (Server::start(), tempfile::tempdir().unwrap());
    let (dir, mut shown) = (dir.path(), Shown::default());
    write_inputs(dir);
    let variable = format!("-penv.API_TOKEN={VARIABLE}");
    for (number, flags) in ["-vv", "-ojson --progress=json"].into_iter().enumerate() {
        for (mut job, code) in jobs(&server, "keys/api.toml", &format!("results/{number}-")) {
            if job[0] == "each" {
                job.insert(1, variable.clone());
            }
            job.splice(1..1, words(flags, &[]));
            let output = shown.run(command(dir), &borrowed(&job));
            assert_eq!(output.status.code(), Some(code), "{}", describe(&output));
        }
    }

    let (table, gone) = (server.signed("a.csv"), server.signed("gone.csv"));
    for format in ["-otable", "-ojson"] {
        for line in [
            words(&format!("run sort {DATABASE}"), &[]),
            words(&format!("run sort {gone}"), &[]),
            words(&format!("run sort a --reducers {DATABASE}"), &[]),
            words(&format!("run sort a --output {DATABASE}"), &[]),
            words(&format!("run {table} a"), &[]),
            words(&format!("job list {table}"), &[]),
            words(&format!("job list --cluster {DATABASE}"), &[]),
            words(&format!("describe {table}"), &[]),
            words(&format!("job plan grep {table} -ppattern={DATABASE}"), &[]),
            words(&format!("sql --table t={table}"), &["show tables"]),
            words("sql", &[&format!("from '{DATABASE}'")]),
            words("sql", &[&format!("explain analyze from '{table}'")]),
            words("sql", &[&format!("from '{table}' , '{table}'")]),
            words("sql", &[&format!("from '{table}' wher n = 1")]),
        ] {
            shown.run(command(dir), &[borrowed(&line), vec![format]].concat());
        }
    }

    shown.add_files(&dir.join("results"));
    shown.add("events", server.events().join("\n"));
    shown.assert_masked(&[
        (
            "results/0-1/a.csv",
            &format!("{DATABASE} {SECRET} {VARIABLE}").to_uppercase(),
        ),
        ("results/0-1/_manifest.json", MASKED_PASSWORD),
        ("each -vv", MASKED_PASSWORD),
        ("sql -ojson", MASKED_QUERY),
        ("run sort postgres", MASKED_PASSWORD),
        ("--reducers", MASKED_PASSWORD),
        ("job plan", MASKED_PASSWORD),
        ("show tables", MASKED_QUERY),
        ("wher n", MASKED_QUERY),
    ]);
}

/// A secured cluster, and what it has shown.
struct Search {
    cluster: Cluster,
    server: Server,
    worker_metrics: String,
    shown: Shown,
}

impl Search {
    /// Returns `None` if commands cannot be confined here, without which no worker has secrets.
    fn start() -> Option<Self> {
        let extras = Extras {
            master_args: vec!["-v".to_owned()],
            ..Extras::default()
        };
        let shape = Shape {
            masters: 1,
            workers: 0,
            slots: 2,
        };
        let mut cluster = Cluster::start_with(shape, &extras);
        write_inputs(cluster.dir());
        let worker_metrics = free_address();
        let flags = format!("-v --secrets keys --metrics {worker_metrics}");
        cluster.add_worker_with(&borrowed(&words(&flags, &[])));
        let log = cluster.poll(
            "the worker's start",
            || fs::read_to_string(cluster.path("worker-0.log")).ok(),
            |log| log.contains("registered") || log.contains("error: "),
        );
        if log.contains("the sandbox lacks") && !log.contains("registered") {
            vivat_testkit::skip("commands cannot be confined here");
            return None;
        }
        assert!(log.contains("registered"), "{log}");
        Some(Self {
            cluster,
            server: Server::start(),
            worker_metrics,
            shown: Shown::default(),
        })
    }

    fn run(&mut self, line: &[String]) -> Output {
        let mut client = command(self.cluster.dir());
        client.env("VIVAT_CLUSTER", self.cluster.addresses());
        self.shown.run(client, &borrowed(line))
    }

    fn succeed(&mut self, line: &[String]) {
        let output = self.run(line);
        assert!(output.status.success(), "{}", describe(&output));
    }

    /// Returns the values of `-o`, as the binary lists them.
    fn formats(&self) -> Vec<String> {
        let said = describe(&self.cluster.vivat(&["job", "list", "-o", "?"]));
        let (_, list) = said
            .split_once("[possible values: ")
            .expect("clap lists them");
        let (list, _) = list.split_once(']').expect("the list ends");
        list.split(", ").map(str::to_owned).collect()
    }

    /// Returns the subcommands of a command, as its help lists them.
    fn subcommands(&self, name: &str) -> Vec<String> {
        let help = String::from_utf8(self.cluster.run(&[name, "--help"])).expect("it is text");
        let (_, list) = help.split_once("Commands:\n").expect("it has subcommands");
        let lines = list.lines().filter_map(|line| line.strip_prefix("  "));
        lines
            .filter_map(|line| line.split(' ').next())
            .filter(|name| !name.is_empty() && *name != "help")
            .map(str::to_owned)
            .collect()
    }

    /// Runs these lines in each format. One must be right usage, so that a new subcommand with
    /// further arguments is not searched in vain.
    fn run_in_each_format(&mut self, formats: &[String], lines: &[String]) {
        let mut is_understood = false;
        for line in lines {
            for format in formats {
                let output = self.run(&words(&format!("{line} -o{format}"), &[]));
                is_understood |= output.status.code() != Some(2);
            }
        }
        assert!(is_understood, "give `{}` its arguments", lines[0]);
    }

    /// Stores a job and a schedule with a credential in a variable, as release 0.7.0 did.
    fn store_with_variable(&self) {
        let runtime = tokio::runtime::Runtime::new().expect("it can start");
        runtime.block_on(async {
            let client = self.cluster.client();
            let (_, spec) = client.get_submitted_job(JobId(1)).await.expect("it exists");
            let mut job = spec.expect("its owner gets it");
            job.overwrite = true;
            let parameters = &mut job.steps[0].parameters;
            parameters.insert("env.API_TOKEN".to_owned(), VARIABLE.to_owned());
            let schedule = ScheduleSpec {
                name: "old".to_owned(),
                trigger: Trigger::Cron("0 0 29 2 *".to_owned()),
                zone: None,
                missed: Missed::Last,
                submission: Submission::of_spec(&job),
                job,
                details: vivat_shared::details::Details::default(),
                line: format!("each a -p 'env.API_TOKEN={VARIABLE}' -- true"),
            };
            client
                .schedules()
                .put(&schedule)
                .await
                .expect("masters take it");
        });
    }

    fn ask_for_jobs(&mut self) {
        let (formats, table) = (self.formats(), self.server.signed("a.csv"));
        for name in self.subcommands("job") {
            let for_each_job = |flags: &str| {
                let jobs = (2..=5).map(|number| format!("job {name} job-{number}{flags}"));
                jobs.collect()
            };
            let lines = match name.as_str() {
                "list" => vec!["job list".to_owned()],
                "plan" => vec![format!("job plan grep {table} -ppattern={DATABASE}")],
                "report" => Vec::from_iter(
                    (2..=5).map(|job| format!("job report job-{job} --html results/{job}.html")),
                ),
                "retry" => vec!["job retry job-2 --wait".to_owned()],
                "share" => for_each_job(" --with all"),
                _ => for_each_job(""),
            };
            self.run_in_each_format(&formats, &lines);
        }
        // A search must not confirm a guess.
        let found = self.cluster.run(&["job", "list", "--text", MARK, "-oname"]);
        assert_eq!(String::from_utf8_lossy(&found), "");
    }

    fn ask_for_schedules(&mut self) {
        let (formats, table) = (self.formats(), self.server.signed("a.csv"));
        let put = "schedule put new --cron @yearly";
        let job =
            format!("-- submit grep {table} -ppattern={DATABASE} --output vivat://new --overwrite");
        let hook = self.server.signed("hook");
        for format in ["table", "json"] {
            self.succeed(&words(
                &format!("{put} -o{format} {job} --notify {hook}"),
                &[],
            ));
        }
        for name in self.subcommands("schedule") {
            let lines = match name.as_str() {
                "put" | "rm" => continue,
                "ls" => vec!["schedule ls".to_owned()],
                "run" => vec!["schedule run new --wait".to_owned()],
                _ => ["new", "old"]
                    .map(|schedule| format!("schedule {name} {schedule}"))
                    .into(),
            };
            self.run_in_each_format(&formats, &lines);
        }
    }

    /// Fetches every page that a link leads to, also as JSON.
    fn visit_pages(&mut self) {
        let ui = Ui::start(&self.cluster);
        let (mut known, mut open) = (BTreeSet::new(), vec!["/".to_owned()]);
        while let Some(path) = open.pop() {
            let (_, page) = web::get(&ui.address, &path, None);
            for link in page.split("href=\"/").skip(1) {
                let link = link.split(['"', '#']).next().unwrap_or_default();
                // Other queries only sort or filter what a page has.
                if (!link.contains('?') || link.contains("?download"))
                    && known.insert(link.to_owned())
                {
                    open.push(format!("/{link}"));
                }
            }
            self.shown.add(format!("page {path}"), page);
            if !path.contains('?') {
                let (_, json) = web::get(&ui.address, &format!("{path}?format=json"), None);
                self.shown.add(format!("JSON of {path}"), json);
            }
        }
        let log = fs::read_to_string(self.cluster.path("ui.log")).expect("the test owns it");
        self.shown.add("log of the pages", log);
    }

    fn use_the_prompt(&mut self) {
        let mut terminal = Terminal::start(&self.cluster, &["sql"]);
        terminal.await_text(0, |text| text.contains("sql> "));
        let table = self.server.signed("a.csv");
        terminal.press(&format!("select sum(n) * 1111 as total from '{table}';\r"));
        terminal.await_text(0, |text| text.replace(',', "").contains("3333"));
        self.shown.add_files(&self.cluster.path("vivat"));
    }

    fn read_metrics_and_logs(&mut self) {
        let admin = self.cluster.identities().expect("it uses TLS").admin();
        let (_, of_master) = web::get(self.cluster.web_address_of(0), "/metrics", Some(admin));
        let (_, of_worker) = web::get_from_worker(&self.worker_metrics, "/metrics", admin);
        self.shown.add("metrics of the master", of_master);
        self.shown.add("metrics of the worker", of_worker);
        self.shown
            .add("log of the master", self.cluster.master(0).log());
        self.shown
            .add("log of the worker", self.cluster.worker(0).log());
    }
}

#[test]
fn secured_cluster_shows_no_credential() {
    let Some(mut search) = Search::start() else {
        return;
    };
    for (job, code) in jobs(&search.server, "api", "results/") {
        let output = search.run(&[words("-vv", &[]), job].concat());
        assert_eq!(output.status.code(), Some(code), "{}", describe(&output));
    }
    search.store_with_variable();
    search.succeed(&words("schedule run old", &[]));
    search.cluster.await_job_end("job-5");
    let events = || Some(search.server.events().join("\n"));
    let has_both = |events: &String| events.contains("job-2") && events.contains("job-4");
    search.cluster.poll("both notifications", events, has_both);

    search.ask_for_jobs();
    search.ask_for_schedules();
    let waits = format!("submit grep a -ppattern={DATABASE} --secret absent");
    let waiting = search.cluster.submit_line(&borrowed(&words(&waits, &[])));
    for line in [
        &format!("job why {waiting}"),
        "top",
        "cluster status",
        "node list",
        "data ls",
    ] {
        search.run_in_each_format(&words("wide json", &[]), &[line.to_owned()]);
    }
    search.use_the_prompt();
    search.visit_pages();
    search.read_metrics_and_logs();

    let Search {
        cluster,
        server,
        mut shown,
        ..
    } = search;
    shown.add_files(&cluster.path("results"));
    shown.add("events", server.events().join("\n"));
    shown.assert_masked(&[
        (
            "results/1/a.csv",
            &format!("{DATABASE} {SECRET} {VARIABLE}").to_uppercase(),
        ),
        ("job show job-3 -otable", MASKED_QUERY),
        ("job show job-5 -ojson", r#""env.API_TOKEN": "***""#),
        ("job show job-2 -otoml", "hook?***"),
        ("job list -ojson", MASKED_QUERY),
        ("job logs job-5", MASKED_PASSWORD),
        ("job failures job-5", MASKED_PASSWORD),
        ("job why", "absent"),
        ("results/5.html", MASKED_PASSWORD),
        ("schedule show new", MASKED_QUERY),
        ("schedule show old", "env.API_TOKEN=***"),
        ("page /jobs/job-3", MASKED_QUERY),
        ("page /schedules/new", MASKED_QUERY),
        ("?download", MASKED_PASSWORD),
        ("sql-history", MASKED_QUERY),
        ("events", MASKED_QUERY),
        ("metrics of the master", "vivat_master_"),
        ("metrics of the worker", "vivat_worker_"),
        ("log of the master", "SubmitJob"),
        ("log of the worker", MASKED_PASSWORD),
    ]);
}

#[test]
fn cluster_refuses_a_credential_in_a_variable_and_a_masked_copy() {
    let Some(mut search) = Search::start() else {
        return;
    };
    let variable = format!("env.API_TOKEN={VARIABLE}");
    let file = format!(
        "input = ['a']\n[[step]]\nprogram = 'exec'\n[step.params]\nmapper = 'cat'\n\
         'env.DATABASE_URL' = '{DATABASE}'\n"
    );
    fs::write(search.cluster.path("job.toml"), file).unwrap();
    for line in [
        format!("each a -p {variable} -- cat"),
        format!("job plan exec a -pmapper=cat -p {variable}"),
        format!("schedule put s --cron @daily -- submit exec a -pmapper=cat -p {variable}"),
        "submit job.toml".to_owned(),
    ] {
        let output = search.run(&words(&line, &[]));
        let said = describe(&output);
        assert!(
            output.status.code() == Some(2) && said.contains("--secret"),
            "{said}"
        );
    }
    assert_eq!(search.cluster.jobs(), Vec::<String>::new());

    let table = search.server.signed("a.csv");
    let settings = "-penv.MAX_TOKENS=9 -penv.TOKENIZERS_PARALLELISM=false";
    search.succeed(&words(&format!("each {table} {settings} -- true"), &[]));
    let again = search.cluster.run(&["job", "show", "job-1", "-otoml"]);
    fs::write(search.cluster.path("again.toml"), again).unwrap();
    search.run(&words("submit again.toml", &[]));
    search
        .shown
        .assert_masked(&[("submit again.toml", "where Vivat has masked")]);
}
