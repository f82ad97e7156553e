"""PageRank as the examples of Spark have it: in a plain loop, in flows and in RDDs.

Each function takes a file with a link on each line, and returns the ranks by page.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable
from operator import add, itemgetter
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from pyspark import RDD, SparkContext

    from vivat import Cluster

Ranks = dict[str, float]
Rank = tuple[str, float]
Links = tuple[str, list[str]]

DAMPING = 0.85


def in_loop(path: str, rounds: int) -> Ranks:
    links = defaultdict(set)
    with open(path) as lines:
        for source, target in map(str.split, lines):
            links[source].add(target)
    ranks = dict.fromkeys(links, 1.0)
    for _ in range(rounds):
        sums: Ranks = defaultdict(float)
        for page in links.keys() & ranks.keys():
            for target in links[page]:
                sums[target] += ranks[page] / len(links[page])
        ranks = {page: 1 - DAMPING + DAMPING * total for page, total in sums.items()}
    return ranks


def in_vivat(
    cluster: Cluster,
    path: str,
    rounds: int,
    after_round: Callable[[], object] = lambda: None,
    **options: Any,
) -> Ranks:
    def shares(joined: tuple[str, tuple[Links, Rank]]) -> list[Rank]:
        _, ((_, targets), (_, rank)) = joined
        return [(target, rank / len(targets)) for target in targets]

    page = itemgetter(0)
    groups = cluster.files(path, progress=False, **options).map(str.split).key_by(page).group()
    links = groups.map(lambda group: (group[0], list({link[1] for link in group[1]}))).cache()
    ranks = links.map(lambda link: (link[0], 1.0))
    for _ in range(rounds):
        sent = links.key_by(page).join(ranks.key_by(page)).flat_map(shares)
        sums = sent.key_by(page).reduce(lambda one, other: (one[0], one[1] + other[1]))
        ranks = sums.map(lambda pair: (pair[0], 1 - DAMPING + DAMPING * pair[1][1])).cache()
        after_round()
    return dict(ranks.collect())


def in_spark(context: SparkContext, path: str, rounds: int, partitions: int | None = None) -> Ranks:
    def shares(joined: tuple[str, tuple[list[str], float]]) -> list[Rank]:
        _, (targets, rank) = joined
        return [(target, rank / len(targets)) for target in targets]

    # With a number, links and ranks keep the same partitions, and the join needs no shuffle.
    pairs: RDD[Any] = context.textFile(path).map(str.split)
    groups = pairs.groupByKey(partitions)
    links = groups.mapValues(lambda targets: list(set(targets))).cache()
    ranks = links.mapValues(lambda _: 1.0)
    for _ in range(rounds):
        sums = links.join(ranks, partitions).flatMap(shares).reduceByKey(add, partitions)
        ranks = sums.mapValues(lambda total: 1 - DAMPING + DAMPING * total)
    return dict(ranks.collect())
