import sys

from mrjob.job import MRJob


class WordCount(MRJob):
    def mapper(self, _, line):
        for word in line.split():
            yield word, 1

    def reducer(self, word, counts):
        yield word, sum(counts)

    def combiner(self, word, counts):
        yield word, sum(counts)


if __name__ == "__main__":
    if sys.argv[1].startswith("--"):
        # The runner starts a copy of this file for each task.
        WordCount.run()
    else:
        import peer

        peer.mrjob(WordCount)
