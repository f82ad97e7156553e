import re

import dask_blocks
import peer

URL = re.compile(rb'\] "[A-Z]+ ([^ ]+)')


def main(client, inputs, output):
    dask_blocks.count(client, inputs, output, URL.findall)


if __name__ == "__main__":
    peer.dask(main)
