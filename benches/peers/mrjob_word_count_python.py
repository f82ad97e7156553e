import sys
from collections import Counter

from mrjob.job import MRJob


class WordCount(MRJob):
    # To count in the mapper is much faster than a pair for each word and a combiner.
    def mapper_init(self):
        self.counts = Counter()

    def mapper(self, _, line):
        self.counts.update(line.split())

    def mapper_final(self):
        yield from self.counts.items()

    def reducer(self, word, counts):
        yield word, sum(counts)


if __name__ == "__main__":
    if sys.argv[1].startswith("--"):
        # The runner starts a copy of this file for each task.
        WordCount.run()
    else:
        import peer

        peer.mrjob(WordCount)
