import dask_blocks
import peer


def main(client, inputs, output):
    dask_blocks.count(client, inputs, output, bytes.split)


if __name__ == "__main__":
    peer.dask(main)
