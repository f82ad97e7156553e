import sys
from collections import Counter

from mrjob.job import MRJob


class WordCount(MRJob):
    # To count whole blocks is much faster than a call for each line, or a pair for each word.
    def mapper_raw(self, path, _):
        counts = Counter()
        with open(path) as file:
            while lines := file.readlines(1 << 20):
                counts.update("".join(lines).split())
        yield from counts.items()

    def reducer(self, word, counts):
        yield word, sum(counts)


if __name__ == "__main__":
    if sys.argv[1].startswith("--"):
        # The runner starts a copy of this file for each task.
        WordCount.run()
    else:
        import peer

        peer.mrjob(WordCount)
