"""Kafka's answers in kafka/*.txt: records them, and holds Ringlog to them but for differences.toml."""

import difflib
import glob
import os
import re
import textwrap
import tomllib

from places import HERE
from secured import Kafka, Ringlog


def path(table):
    return os.path.join(HERE, "kafka", f"{table.__name__}.txt")


def heard(kind, table):
    with kind(table.__name__, table.USERS, getattr(table, "SETTINGS", None)) as broker:
        pairs = list(table.answers(broker))
    assert len(dict(pairs)) == len(pairs), "two questions have one name"
    return dict(pairs)


def record(table):
    blocks, before = [], None
    for question, answer in reversed(heard(Kafka, table).items()):
        blocks.append(question if answer == before else f"{question}\n{textwrap.indent(answer, '  ')}")
        before = answer
    (jar,) = glob.glob("kafka-clients-*.jar", root_dir=Kafka.JARS)
    head = (
        f"{table.__doc__.strip()}\n\nThe answers of Apache Kafka {jar.removeprefix('kafka-clients-').removesuffix('.jar')}, written by "
        f"`security/run --kafka {table.__name__}`.\nQuestions that follow each other share the answer below them."
    )
    with open(path(table), "w") as file:
        file.writelines(f"{line}\n" for line in [*(f"# {line}".rstrip() for line in head.splitlines()), *reversed(blocks)])


def kept(table):
    blocks = re.findall(r"(?m)((?:^[^#\s].*\n)+)((?:^  .*\n)+)", open(path(table)).read())
    return {question: textwrap.dedent(answer).rstrip("\n") for questions, answer in blocks for question in questions.splitlines()}


def expected(table):
    """A difference says exactly what Ringlog answers instead, so it fails when it is no longer one."""
    answers = kept(table)
    with open(os.path.join(HERE, "differences.toml"), "rb") as file:
        differences = tomllib.load(file).get(table.__name__, [])
    for difference in differences:
        assert difference["why"], f"{difference['questions']} differ without a reason"
        for question in difference["questions"]:
            ours = answers[question].replace(difference.get("kafka", answers[question]), difference["ringlog"])
            assert ours != answers[question], f"differences.toml changes nothing of `{question}`"
            answers[question] = ours
    return answers


def compare(table):
    wanted, got = expected(table), heard(Ringlog, table)
    wrong = [question for question in wanted | got if wanted.get(question) != got.get(question)]
    for question in wrong:
        lines = difflib.unified_diff(wanted.get(question, "").splitlines(), got.get(question, "").splitlines(), n=1)
        print(f"     {question}", *(f"       {line}" for line in list(lines)[2:] if line[0] != "@"), sep="\n")
    assert not wrong, f"{len(wrong)} of {len(wanted)} answers (+) are not the expected ones (-)"
