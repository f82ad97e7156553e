//! Asks each question as a program and in SQL, in turn, without a cluster. Both must give the same
//! rows.

use std::fs;
use std::path::Path;

use crate::harness::command;
use crate::memory;
use crate::options::Options;

/// A question. Its tables are `{0}` and `{1}` in SQL.
struct Question {
    name: &'static str,
    tables: &'static [&'static str],
    program: &'static str,
    parameters: &'static [&'static str],
    sql: &'static str,
}

const QUESTIONS: [Question; 6] = [
    Question {
        name: "q1",
        tables: &["lineitem"],
        program: "group-by",
        parameters: &[
            "where=l_shipdate <= '1998-09-02'",
            "derive=net = l_extendedprice * (1 - l_discount), gross = net * (1 + l_tax)",
            "key=l_returnflag, l_linestatus",
            "aggregate=sum(l_quantity), sum(l_extendedprice), sum(net), sum(gross), \
             mean(l_quantity), mean(l_extendedprice), mean(l_discount), count",
            "order-by=l_returnflag, l_linestatus",
        ],
        sql: "select l_returnflag, l_linestatus, sum(l_quantity), sum(l_extendedprice), \
              sum(l_extendedprice * (1 - l_discount)), \
              sum(l_extendedprice * (1 - l_discount) * (1 + l_tax)), avg(l_quantity), \
              avg(l_extendedprice), avg(l_discount), count(*) from {0} \
              where l_shipdate <= '1998-09-02' group by 1, 2 order by 1, 2",
    },
    Question {
        name: "q6",
        tables: &["lineitem"],
        program: "group-by",
        parameters: &[
            "where=l_shipdate >= '1994-01-01' and l_shipdate < '1995-01-01' \
             and l_discount between 0.05 and 0.07 and l_quantity < 24",
            "key='all'",
            "aggregate=revenue = sum(l_extendedprice * l_discount)",
        ],
        sql: "select 'all', sum(l_extendedprice * l_discount) from {0} \
              where l_shipdate >= '1994-01-01' and l_shipdate < '1995-01-01' \
              and l_discount between 0.05 and 0.07 and l_quantity < 24",
    },
    Question {
        name: "each-order",
        tables: &["lineitem"],
        program: "group-by",
        parameters: &["key=l_orderkey", "aggregate=sum(l_extendedprice)"],
        sql: "select l_orderkey, sum(l_extendedprice) from {0} group by 1",
    },
    Question {
        name: "dearest",
        tables: &["lineitem"],
        program: "sort",
        parameters: &["order-by=l_extendedprice desc, l_orderkey", "limit=10"],
        sql: "select * from {0} order by l_extendedprice desc, l_orderkey limit 10",
    },
    Question {
        name: "join",
        tables: &["lineitem", "orders"],
        program: "join",
        parameters: &[
            "left=lineitem*",
            "right=orders*",
            "left-columns=l_orderkey",
            "right-columns=o_orderkey",
            "where=l_quantity < 3 and o_totalprice > 300000",
        ],
        sql: "select l.*, o.* exclude (o_orderkey) from {0} l join {1} o \
              on l_orderkey = o_orderkey where l_quantity < 3 and o_totalprice > 300000",
    },
    Question {
        name: "top-groups",
        tables: &["games"],
        program: "group-by",
        parameters: &[
            "where=WL == 'W' and PTS >= 10",
            "key=PLAYER_ID",
            "aggregate=games=count,points=sum(PTS)",
            "order-by=points desc, PLAYER_ID",
            "limit=10",
        ],
        sql: "select player_id, count(*), sum(pts) points from {0} where wl = 'W' and pts >= 10 \
              group by 1 order by points desc, player_id limit 10",
    },
];

struct Bench {
    folder: tempfile::TempDir,
    runs: usize,
}

/// Runs the named questions, or all.
pub fn run(options: &Options) {
    let names = &options.words_from(1);
    let tables = options
        .tables
        .as_ref()
        .and_then(|it| it.canonicalize().ok());
    let tables = tables.expect("programs needs --tables with the tables of TPC-H");
    let bench = Bench {
        folder: tempfile::tempdir().expect("a temporary directory"),
        runs: options.runs(),
    };
    bench.prepare(&tables, options.size());
    println!("{:<20} {:>16} {:>16}", "", "program", "SQL");
    for question in &QUESTIONS {
        let csv = (question.name == "top-groups").then_some("csv");
        let formats = ["parquet", "jsonl"].into_iter().chain(csv);
        for format in formats.filter(|_| names.is_empty() || names.contains(&question.name)) {
            bench.compare(question, format);
        }
    }
}

impl Bench {
    /// Runs a command. Returns its seconds, and its peak memory in MiB.
    fn vivat(&self, words: &[&str]) -> (f64, u64) {
        let mut command = command(self.folder.path());
        let ended = memory::run(command.args(words).arg("--quiet"));
        (ended.took.as_secs_f64(), ended.peak_kib >> 10)
    }

    fn write(&self, words: &[&str], (name, format): (&str, &str)) -> (f64, u64) {
        let output = format!("--output={name}.{format}");
        self.vivat(&[words, &[&output, "--overwrite", "--output-format", format]].concat())
    }

    fn prepare(&self, tables: &Path, size: u64) {
        self.vivat(&["gen", "game-logs", "--size", &size.to_string(), "games.csv"]);
        let all = ["sql", "select * from 'games.csv'"];
        self.write(&all, ("games", "parquet"));
        for table in ["lineitem", "orders"] {
            let name = format!("{table}.parquet");
            let copied = fs::copy(tables.join(&name), self.folder.path().join(&name));
            copied.expect("the tables have it");
        }
        for table in ["lineitem", "orders", "games"] {
            let query = format!("select * from '{table}.parquet'");
            self.write(&["sql", &query], (table, "jsonl"));
        }
    }

    fn compare(&self, question: &Question, format: &str) {
        let files = question.tables.iter().map(|it| format!("{it}.{format}"));
        let files: Vec<String> = files.collect();
        let mut program = vec!["run", question.program];
        program.extend(files.iter().map(String::as_str));
        program.extend(question.parameters.iter().flat_map(|it| ["-p", it]));
        let quoted = |number: usize| format!("'{}'", files[number % files.len()]);
        let sql = question
            .sql
            .replace("{0}", &quoted(0))
            .replace("{1}", &quoted(1));
        let sides = [("program", program), ("sql", vec!["sql", &sql])];
        let mut figures = [Vec::new(), Vec::new()];
        for _ in 0..self.runs {
            for ((name, words), figures) in sides.iter().zip(&mut figures) {
                figures.push(self.write(words, (name, "csv")));
            }
        }
        let [own, other] = figures.map(|mut all| {
            all.sort_by(|a, b| a.0.total_cmp(&b.0));
            all[all.len() / 2]
        });
        let name = format!("{} {format}", question.name);
        let shown = |(seconds, mib): (f64, u64)| format!("{seconds:6.2} s {mib:>3} MiB");
        println!(
            "{name:<20} {} {}  {:.2} x",
            shown(own),
            shown(other),
            own.0 / other.0
        );
        crate::figures::ratio_goal("the program", own.0 / other.0, 1.2);
        assert!(self.rows("program") == self.rows("sql"), "the rows differ");
    }

    /// Returns the rows of a result in order. SQL's means of decimals have only six places.
    fn rows(&self, name: &str) -> Vec<String> {
        let text = fs::read_to_string(self.folder.path().join(format!("{name}.csv")));
        let field = |text: &str| {
            text.parse()
                .map_or(text.to_owned(), |it: f64| format!("{it:.3}"))
        };
        let row = |line: &str| line.split(',').map(field).collect::<Vec<_>>().join(",");
        let mut rows: Vec<_> = text
            .expect("it was written")
            .lines()
            .skip(1)
            .map(row)
            .collect();
        rows.sort();
        rows
    }
}
