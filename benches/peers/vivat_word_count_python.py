import os

import peer

import vivat


def main(inputs, output):
    # Without a cluster: what the module starts for the job is part of its time and memory.
    vivat.files(inputs).flat_map(str.split).counts().save(output)


# It would use all cores, and the others have as many threads as this.
os.sched_setaffinity(0, sorted(os.sched_getaffinity(0))[: peer.THREADS])
peer.run(main)
