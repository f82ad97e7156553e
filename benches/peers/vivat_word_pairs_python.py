import os

import peer

import vivat


class WordCount(vivat.MapReduce):
    def mapper(self, line):
        for word in line.split():
            yield word, 1

    def reducer(self, word, counts):
        yield word, sum(counts)

    combiner = reducer


def main(inputs, output):
    vivat.files(inputs).map_reduce(WordCount()).save(output)


# It would use all cores, and the others have as many threads as this.
os.sched_setaffinity(0, sorted(os.sched_getaffinity(0))[: peer.THREADS])
peer.run(main)
