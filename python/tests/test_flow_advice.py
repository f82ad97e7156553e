"""Common mistakes with flows get advice that fits them."""

from __future__ import annotations

import warnings
from typing import Any

import pytest

import vivat
from vivat._client.command import warn_of_remarks
from vivat._client.scratch import Scratch
from vivat._records import arrow
from vivat._requirements import requirements


def test_mapping_of_requirements_is_refused_with_its_list() -> None:
    for call in (vivat.Cluster, vivat.items([1]).map(abs).collect):
        with pytest.raises(vivat.UsageError, match="'six==1', 'idna>=3', 'rich'"):
            call(requirements={"six": "1", "idna": ">=3", "rich": "*"})


@pytest.mark.parametrize("text", ["six=1.16.0", "six idna", "six,idna"])
def test_text_that_is_no_requirement_is_taken_for_a_file(text: str) -> None:
    with pytest.raises(vivat.NotFound, match=r"(?s)taken for a file.*in a list"):
        requirements.read(text)


@pytest.mark.parametrize("right", [{"b": 1}, {"a": "text"}])
def test_pairs_that_fit_no_column_name_the_merge(right: Any) -> None:
    with pytest.raises(ValueError, match="pairs of a join, merge"):
        arrow.batches_of([(1, ({"a": 1}, right)), (2, ({"a": 2}, None))])


def test_keep_going_after_a_plain_cache_says_where_it_belongs() -> None:
    with pytest.raises(vivat.FunctionFailed, match=r"write cache\(keep_going=True\)"):
        vivat.items([0]).cache().map(lambda n: 1 / n).counts().collect(keep_going=True)


def test_only_lasting_results_warn_of_too_few_copies() -> None:
    job = {"remarks": [{"kind": kind, "text": kind} for kind in ("short-blocks", "other")]}
    place = Scratch(vivat.Cluster(), "side")
    with warnings.catch_warnings(record=True) as caught:
        warnings.simplefilter("always", vivat.Remark)
        with place.writing():
            warn_of_remarks(job)
        warn_of_remarks(job)
    place.remove()
    assert [str(one.message) for one in caught] == ["other", "short-blocks", "other"]


@pytest.mark.parametrize("name", ["persist", "randomSplit", "sample"])
def test_methods_of_spark_name_their_replacement(name: str) -> None:
    with pytest.raises(AttributeError, match="cache"):
        getattr(vivat.items([1]), name)


def test_flow_in_a_function_names_the_join() -> None:
    inner = vivat.items([1])
    with pytest.raises(vivat.UsageError, match="join the two flows"):
        inner.map(lambda _: inner.count()).collect()
