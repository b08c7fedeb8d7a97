"""The Python interface, run by one worker."""

import unittest

from gossip_pool import Array, Phase, Pool, PoolError, TasksFailedError


class Interface(unittest.TestCase):
    def setUp(self) -> None:
        self.pool, self.phase = Pool(), Phase()
        self.addCleanup(self.pool.close)

    def test_tasks_at_any_depth_of_an_argument_become_their_values(self) -> None:
        first, nothing = self.phase.spawn(pow, 2, 5), self.phase.spawn(lambda: None)
        both = self.phase.spawn(lambda deep: deep, deep={"list": [first, (first, nothing)]})
        self.pool.run(self.phase)
        self.assertEqual(both.value(), {"list": [32, (32, None)]})
        self.assertRaisesRegex(PoolError, r"task 0 \(pow\) has stayed in the store", first.value)

    def test_the_terms_of_a_failed_task_do_not_count_and_other_values_are_kept(self) -> None:
        def add(array: Array, divisor: int) -> float:
            array.add(1, [1, 0.5])
            return 1 / divisor

        array = self.phase.array(3)
        tasks = [self.phase.spawn(add, array, divisor) for divisor in (4, 0, 2)]
        blocked = self.phase.spawn(abs, tasks[1])
        with self.assertRaisesRegex(TasksFailedError, r"(?s)1 of 4 tasks have failed, and 1 .*task 1 .*ZeroDivision"):
            self.pool.run(self.phase)
        self.assertEqual((list(array.sums()), tasks[2].value()), ([0, 2, 1], 0.5))
        self.assertRaisesRegex(PoolError, "one of its inputs has failed", blocked.value)

    def test_a_get_takes_its_count_off_and_never_waits_for_ever(self) -> None:
        self.pool.set("grid", "coarse", 2)
        self.pool.set("grid", [1, 2])
        self.assertEqual([self.pool.get("grid", count) for count in (2, 1, 0)], [[1, 2]] * 3)
        self.assertRaisesRegex(PoolError, '"grid" lacks the count', self.pool.get, "grid")
        self.assertRaisesRegex(PoolError, '"other" lacks the count', self.pool.get, "other", 0)
        self.assertRaisesRegex(ValueError, "no sign", self.pool.get, "grid", -1)
        self.phase.spawn(lambda: self.pool.set("grid", 1))
        self.assertRaisesRegex(TasksFailedError, "a task cannot call set", self.pool.run, self.phase)

    def test_wrong_calls_say_what_is_wrong(self) -> None:
        task, array = self.phase.spawn(abs, 1), self.phase.array(1)
        self.assertRaisesRegex(PoolError, "run it first", task.value)
        self.assertRaisesRegex(PoolError, "its own phase", Phase().spawn, abs, task)
        self.assertRaisesRegex(PoolError, "only a task", array.add, 0, [1])
        self.assertRaisesRegex(PoolError, "at least 1 copy", Phase, copies=0)
        self.assertRaises(ZeroDivisionError, self.pool.once, lambda: 1 / 0)
        self.assertRaisesRegex(PoolError, "cannot call run", self.pool.once, lambda: self.pool.run(self.phase))
        self.assertRaisesRegex(PoolError, "cannot close", self.pool.once, self.pool.close)
        self.phase.spawn(lambda: self.phase.spawn(abs, 1))
        self.assertRaisesRegex(TasksFailedError, "cannot use its own phase", self.pool.run, self.phase)
        self.pool.close()
        self.assertRaisesRegex(PoolError, "closed", self.pool.run, self.phase)


if __name__ == "__main__":
    unittest.main()
