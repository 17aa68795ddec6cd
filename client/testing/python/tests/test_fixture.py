"""Tests of the wrapper itself."""

import pytest
from synod_testing import Cluster, SynodError

pytest_plugins = ["pytester"]


def test_each_method_reaches_its_action(tmp_path):
    file = tmp_path / "cluster.toml"
    file.write_text("[topic.orders]\npartitions = 2")
    with Cluster(brokers=3, apply=file, settings={"num_partitions": "2"}) as synod:
        assert synod.move_leader("orders", 1, to=2) == synod.leader("orders", 1) == 2
        synod.make_due()
        synod.restart(1)
        synod.pause(1)
        synod.resume(1)
        synod.kill(1)
        synod.pause(2)
        synod.isolate(3, keep_clients=True)
        synod.latency(7, broker=3)
        synod.drop_response("produce")
        synod.reject_commit("billing")
        synod.fail("sqs", "throttle", operation="SendMessage")
        status = synod.status()
        brokers = [(broker["state"], broker["latency_ms"]) for broker in status["brokers"]]
        assert brokers == [("killed", 0), ("paused", 0), ("isolated", 7)]
        assert status["pending"] == ["drop-produce-response", "reject-commit", "fail-sqs"]
        synod.heal()
        synod.reset()
        with pytest.raises(SynodError, match="there is no broker 4"):
            synod.kill(4)


def test_failed_startup_names_its_cause(monkeypatch):
    with pytest.raises(SynodError, match="absent.toml"):
        Cluster(apply="absent.toml")
    monkeypatch.setenv("SYNOD_BINARY", "/absent")
    with pytest.raises(SynodError, match="cannot run /absent"):
        Cluster()


def test_failed_test_shows_the_log(pytester):
    pytester.makepyfile("def test_fails(synod):\n    synod.restart(1)\n    assert False")
    result = pytester.runpytest_subprocess()
    result.stdout.fnmatch_lines(["*Log of Synod*", "*restart broker=1"])


def test_marker_of_a_test_keeps_the_other_arguments_of_its_module(pytester):
    pytester.makefile(".toml", cluster="[topic.orders]")
    pytester.makepyfile("""
        import pytest
        pytestmark = pytest.mark.synod(apply="cluster.toml", brokers=1)

        @pytest.mark.synod(brokers=2)
        def test_both(synod):
            assert len(synod.status()["brokers"]) == 2 and synod.leader("orders")
    """)
    pytester.runpytest_subprocess().assert_outcomes(passed=1)
