"""Groups the lines of an access log by their client, and prints the job as JSON."""

import argparse
import json

import vivat

parser = argparse.ArgumentParser()
for name in ("log", "--output", "--split-size", "--reducers"):
    parser.add_argument(name)
options = {name: value for name, value in vars(parser.parse_args()).items() if value}
log, output = options.pop("log"), options.pop("output")

groups = vivat.files(log, **options).key_by(lambda line: line.partition(" ")[0]).group()
print(json.dumps(groups.map(lambda pair: (pair[0], len(pair[1]))).save(output).job))
