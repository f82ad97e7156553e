import os
import re

import peer
import vivat

WORD = re.compile("[A-Za-z]+")


class WordCount(vivat.MapReduce):
    def mapper(self, line):
        for word in WORD.findall(line):
            yield word, 1

    def reducer(self, word, counts):
        yield word, sum(counts)

    combiner = reducer


def main(inputs, output):
    vivat.files(inputs).map_reduce(WordCount()).save(output)


# It would use all cores, and the others have as many threads as this.
os.sched_setaffinity(0, sorted(os.sched_getaffinity(0))[: peer.THREADS])
peer.run(main)
