import peer
from dask_word_count import main

if __name__ == "__main__":
    peer.dask(main)
