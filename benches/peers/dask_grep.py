import re

import dask_blocks
import peer

TO_LINE_END = re.compile(rb"xu[a-z]*qo.*\n")


def found(text):
    matches = TO_LINE_END.finditer(text)
    return b"".join(text[text.rfind(b"\n", 0, hit.start()) + 1 : hit.end()] for hit in matches)


def main(client, inputs, output):
    with open(output, "wb") as file:
        file.writelines(client.gather(dask_blocks.map_blocks(client, inputs, found)))


if __name__ == "__main__":
    peer.dask(main)
