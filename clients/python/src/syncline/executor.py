"""Turns the calls of DB-API into requests, with the transaction rules of `sqlite3`."""

import contextlib
from collections.abc import Iterable, Iterator

from . import encode
from .callers import SOLE_USER, Caller, Origin, current_origin
from .decode import Answer, Result
from .errors import Error, IntegrityError, ProgrammingError, make_error
from .ledger import Ledger
from .nodes import CURSOR
from .session import Repeat, Request, Session, Transaction, pipeline, proves_rollback, rolled_back_by_another
from .statement import Kind, Statement, classify, settings_in

# A batch stays within a node's default limits: 8 MiB for the request, and 10 MiB for the results of its steps.
_MAX_BATCH_BYTES = 8_000_000
_MAX_BATCH_ROWS = 50_000
_STEP_OVERHEAD_BYTES = 80

_UNPREPARED_CODES = ("SQL_PARSE_ERROR", "SQL_MANY_STATEMENTS", "SQLITE_ERROR")
_OFF = ("0", "off", "false", "no")


class Executor:
    """Runs the statements of one connection. The caller holds the connection's lock."""

    def __init__(self, session: Session) -> None:
        self.session = session
        self.last_insert_rowid = 0
        self.total_changes = 0
        self.may_be_shared = True
        """False if a framework lends the connection to one user at a time, in whichever tasks or threads."""
        self.ledger = Ledger()
        # The caller to whom the running call raises the error that ends its transaction.
        self._failing: Caller | None = None
        # Facts about the open transaction:
        self.began_early = False
        """Whether the SQLAlchemy dialect began it, and `sqlite3` would still have none."""
        self._may_have_written = False
        self._is_migration = False
        self._began_with_savepoint = False

    @property
    def in_transaction(self) -> bool:
        return self.session.transaction is not Transaction.NONE

    def origin(self) -> Origin:
        return current_origin() if self.may_be_shared else SOLE_USER

    def has_lost_transaction(self) -> bool:
        return self.ledger.has_lost_transaction(self.origin().caller)

    def end_call(self, is_delivered: bool) -> None:
        """An error settles a loss only if it reaches the caller, which a cancellation can prevent until now."""
        if self._failing is not None and is_delivered:
            # The caller may have stopped waiting for another task or thread, as after a timeout around shield().
            may_be_missed = self.may_be_shared and not self._failing.runs_here
            self.ledger.record_failure(self._failing, may_be_missed)
        self._failing = None

    async def execute(self, statement: Statement, arguments: str, begin: str | None) -> Result:
        """`begin` opens a transaction before a statement that changes rows. None means autocommit."""
        origin = self.origin()
        if statement.kind is Kind.ROLLBACK:
            return await self._roll_back_for(origin.caller, statement, arguments)
        if statement.kind is Kind.COMMIT:
            await self._refuse_commit_after_loss(origin.caller)
        else:
            self._admit(origin.caller, statement)
        with self._watching_transaction(origin.caller):
            try:
                result = await self._execute(statement, arguments, begin)
            except IntegrityError:
                # Under the conflict algorithm FAIL, which the schema can choose too, the rows before the failure stay.
                if statement.writes and self.in_transaction:
                    self.ledger.record_write(origin)
                raise
            self._record(origin, statement)
        return result

    async def commit(self) -> None:
        if self.in_transaction:
            await self.execute(classify("COMMIT"), "", None)
        else:
            await self._refuse_commit_after_loss(self.origin().caller)

    async def rollback(self) -> None:
        if self.in_transaction:
            await self.execute(classify("ROLLBACK"), "", None)
        else:
            self.ledger.record_rollback(self.origin().caller)

    async def abort(self) -> None:
        """Rolls back on the driver's own account, which settles nobody's loss."""
        if self.in_transaction:
            await self._execute(classify("ROLLBACK"), "", None)

    async def _roll_back_for(self, caller: Caller, statement: Statement, arguments: str) -> Result:
        self._notice_lost_session()
        is_over = (
            self.ledger.is_left_behind(caller) if self.in_transaction else self.ledger.has_lost_transaction(caller)
        )
        try:
            if not is_over:
                await self._execute(statement, arguments, None)
        finally:
            if self.session.transaction is not Transaction.OPEN:
                self.ledger.record_end(rolled_back_by_another())
            if is_over or self.session.transaction is not Transaction.OPEN:
                self.ledger.record_rollback(caller)
        return Result()

    async def _refuse_commit_after_loss(self, caller: Caller) -> None:
        """Also rolls back what is left of the caller's transaction, as the error says."""
        self._notice_lost_session()
        error = self.ledger.commit_error(caller)
        if error is None:
            self.ledger.record_call(caller)
            return
        if self.ledger.has_lost_transaction(caller) and not self.ledger.is_left_behind(caller):
            await self.abort()
            self.ledger.record_end(rolled_back_by_another())
        self._failing = caller
        raise error

    def _admit(self, caller: Caller, statement: Statement) -> None:
        """Raises if the statement would continue a transaction that the caller has lost."""
        kind = statement.kind
        only_controls = kind in (Kind.BEGIN, Kind.SAVEPOINT, Kind.RELEASE, Kind.ROLLBACK_TO)
        caller.has_own_work |= not only_controls
        self._notice_lost_session()
        self.ledger.record_call(caller)
        if not (statement.writes or only_controls):
            return
        error = self.ledger.report(caller)
        if error is None and kind is Kind.RELEASE:
            # It may commit.
            error = self.ledger.commit_error(caller)
        if error is not None:
            raise error

    def _notice_lost_session(self) -> None:
        """close() and an interrupted call lose the session without a word to the ledger."""
        if self.session.transaction is Transaction.LOST:
            self.ledger.record_end(self.session.loss())

    @contextlib.contextmanager
    def _watching_transaction(self, caller: Caller) -> Iterator[None]:
        """Tells the ledger if an error ends the transaction."""
        had_transaction = self.in_transaction
        try:
            yield
        except Error:
            if self.session.transaction is Transaction.LOST:
                self.ledger.record_end(self.session.loss())
                self.ledger.report(caller)
            elif not self.in_transaction:
                self.ledger.record_end(rolled_back_by_another())
                self._failing = caller if had_transaction else None
            raise

    def _record(self, origin: Origin, statement: Statement) -> None:
        """Enters a statement that has succeeded in the ledger."""
        if statement.kind is Kind.COMMIT or (statement.kind is Kind.RELEASE and not self.in_transaction):
            self.ledger.record_end(None)
        elif not self.in_transaction:
            self.ledger.record_end(rolled_back_by_another())
        elif statement.writes:
            self.ledger.record_write(origin)
        elif statement.kind is Kind.SAVEPOINT:
            self.ledger.record_savepoint(statement.savepoint)
        elif statement.kind is Kind.RELEASE:
            self.ledger.record_release(statement.savepoint)
        elif statement.kind is Kind.ROLLBACK_TO:
            self.ledger.record_rollback_to(statement.savepoint, origin.caller, rolled_back_by_another())

    async def _execute(self, statement: Statement, arguments: str, begin: str | None) -> Result:
        kind = statement.kind
        if kind is Kind.EMPTY:
            return Result()
        if not self.in_transaction:
            self._may_have_written = False
            self._is_migration = False
            self._began_with_savepoint = kind is Kind.SAVEPOINT
        if kind in (Kind.DML, Kind.BEGIN, Kind.SAVEPOINT):
            self.began_early = False
        if kind is Kind.QUERY:
            result = await self._query(statement, arguments)
        elif self.in_transaction:
            result = await self._execute_in_transaction(statement, arguments)
        elif kind is Kind.DML and begin is not None:
            result = await self._begin_and_execute(begin, statement, arguments)
        else:
            result = await self._execute_alone(statement, arguments)
        if "syncline_lock" in statement.session_functions:
            self.session.holds_lock = result.rows != [("",)]
        if "syncline_time_limit" in statement.session_functions:
            self.session.has_time_limit = result.rows != [("",)]
        return result

    async def resume_foreign_keys(self) -> None:
        """Turns foreign keys on after a migration. Like the PRAGMA, this has no effect in a transaction.

        A node refuses a cascading DROP TABLE only while foreign keys are on by default. The PRAGMA would end that
        protection, so the driver starts a new session instead, unless that would lose the fence of a lock.
        """
        if self.in_transaction:
            return
        if self.session.has_explicit_foreign_keys or self.session.holds_lock:
            await self.execute(classify("PRAGMA foreign_keys = ON"), "", None)
        elif "foreign_keys" in self.session.settings:
            del self.session.settings["foreign_keys"]
            await self.session.close()

    async def execute_script(self, script: str) -> None:
        """A script may hold several transactions. One key cannot cover those, so it is never repeated."""
        functions = classify(script).session_functions
        await self.commit()
        origin = self.origin()
        origin.caller.has_own_work = True
        self.began_early = False
        self._may_have_written = True
        self._is_migration = True
        self._began_with_savepoint = True
        try:
            sequence = encode.sequence(script)
            await self._run_and_read_settings(sequence, script, Repeat.NEVER, functions & {"syncline_lock"})
        finally:
            if self.in_transaction:
                self.ledger.record_write(origin)
        self.session.holds_lock |= "syncline_lock" in functions
        self.session.has_time_limit |= "syncline_time_limit" in functions

    async def execute_many(self, statement: Statement, rows: Iterable[str], begin: str | None) -> int:
        """Runs the statement with each row's arguments, and returns the number of changed rows."""
        origin = self.origin()
        self._admit(origin.caller, statement)
        changes_before = self.total_changes
        with self._watching_transaction(origin.caller):
            try:
                changed = await self._execute_many(statement, rows, begin)
            finally:
                # The rows before a failure stay.
                if self.in_transaction and self.total_changes != changes_before:
                    self.ledger.record_write(origin)
            self._record(origin, statement)
        return changed

    async def _execute_many(self, statement: Statement, rows: Iterable[str], begin: str | None) -> int:
        if not self.in_transaction:
            self._is_migration = False
            self._began_with_savepoint = False
        self._may_have_written = True
        self.began_early = False
        changed = 0
        is_empty = True
        for batch in _batches(rows, _MAX_BATCH_BYTES - len(statement.sql)):
            is_empty = False
            changed += await self._execute_batch(statement, batch, begin)
        if is_empty and begin is not None and not self.in_transaction:
            await self._execute(classify(begin), "", None)
        return changed

    async def _query(self, statement: Statement, arguments: str) -> Result:
        request = _cursor_request(statement.sql, arguments)
        request.is_slow = self._is_migration
        request.functions = statement.session_functions
        answer = await self.session.run(request)
        if answer.error is None or answer.error.code != "RESPONSE_TOO_LARGE":
            return _last_result(answer)
        if self.in_transaction:
            message = "the result is too large for a transaction that writes, or that a follower forwards"
            hint = "run the query outside the transaction, or read it in pages with LIMIT"
            raise make_error("RESPONSE_TOO_LARGE", message, hint) from answer.error
        # A follower streams only what it reads itself. Once it has reached the position that the connection's read
        # level sees now, its own copy is at least as fresh.
        position = _last_result(await self.session.run(_cursor_request("SELECT syncline_position()", "")))
        request.after = position.rows[0][0]
        return _last_result(await self.session.run(request))

    async def _execute_alone(self, statement: Statement, arguments: str) -> Result:
        if statement.kind is Kind.PRAGMA:
            return await self._pragma(statement, arguments)
        only_begins = statement.kind in (Kind.BEGIN, Kind.SAVEPOINT)
        repeat = Repeat.FREELY if only_begins else Repeat.UNDER_KEY
        request = pipeline([encode.execute(statement.sql, arguments)], repeat, statement.kind is Kind.SCHEMA)
        request.functions = _functions_called(statement)
        try:
            result = _last_result(await self.session.run(request))
        finally:
            self._forget_deferral()
        self._count(statement, result, request.was_repeated)
        if request.was_repeated and result.columns and result.affected_rows and not result.rows:
            message = "the write has happened, but its answer was lost, and the node does not keep so many rows"
            raise make_error("RESPONSE_TOO_LARGE", message, "do not repeat the write; read its rows with a query")
        return result

    async def _begin_and_execute(self, begin: str, statement: Statement, arguments: str) -> Result:
        steps = [
            encode.step(encode.statement(begin)),
            encode.step(encode.statement(statement.sql, arguments), encode.succeeded(0)),
        ]
        request = pipeline([encode.batch(steps)], Repeat.FREELY)
        request.functions = statement.session_functions
        self._may_have_written = True
        answer = await self.session.run(request)
        # sqlite3 prepares a statement before it begins, so wrong SQL leaves no transaction open.
        if answer.error is not None and answer.error.code in _UNPREPARED_CODES:
            await self.abort()
        result = _last_result(answer)
        self._count(statement, result, was_repeated=False)
        return result

    async def _execute_in_transaction(self, statement: Statement, arguments: str) -> Result:
        kind = statement.kind
        try:
            if kind is Kind.ROLLBACK:
                return await self._rollback(statement, arguments)
            if kind is Kind.COMMIT or (kind is Kind.RELEASE and self._began_with_savepoint):
                return await self._commit(statement, arguments)
            self._may_have_written |= kind not in (Kind.SAVEPOINT, Kind.RELEASE)
            self._is_migration |= kind is Kind.SCHEMA
            if kind is Kind.PRAGMA:
                return await self._pragma(statement, arguments)
            request = pipeline([encode.execute(statement.sql, arguments)], Repeat.FREELY, self._is_migration)
            request.functions = _functions_called(statement)
            result = _last_result(await self.session.run(request))
        finally:
            self._forget_deferral()
        self._count(statement, result, was_repeated=False)
        return result

    async def _rollback(self, statement: Statement, arguments: str) -> Result:
        request = pipeline([encode.execute(statement.sql, arguments)], Repeat.FREELY, self._is_migration)
        try:
            return _last_result(await self.session.run(request))
        except Error:
            if self.session.transaction is not Transaction.LOST:
                raise
        self.session.transaction = Transaction.NONE
        return Result()

    async def _commit(self, statement: Statement, arguments: str) -> Result:
        if self.session.transaction is Transaction.LOST:
            if statement.kind is Kind.COMMIT:
                self.session.transaction = Transaction.NONE
            raise self.session.loss()
        if not self._may_have_written:
            return _last_result(
                await self.session.run(pipeline([encode.execute(statement.sql, arguments)], Repeat.FREELY))
            )
        # Only the leader's writer looks a key up, and a lone COMMIT on a new session would not reach it. A step that
        # never runs takes the repeated request there.
        steps = [
            encode.step(encode.statement(statement.sql, arguments)),
            encode.step(encode.statement("BEGIN IMMEDIATE"), encode.NEVER),
        ]
        try:
            answer = await self.session.commit(pipeline([encode.batch(steps)], Repeat.UNDER_KEY, self._is_migration))
        except Error as error:
            self._record_failed_commit(error)
            # A RELEASE may have been that of an inner savepoint, after which the application expects a transaction.
            if statement.kind is Kind.RELEASE and not self.in_transaction:
                self.session.transaction = Transaction.LOST
            raise
        if answer.error is not None:
            self._record_failed_commit(answer.error)
            raise answer.error
        return Result()

    def _record_failed_commit(self, error: Error) -> None:
        """If the writes may have been stored, every writer needs this very error."""
        if self.session.transaction is not Transaction.OPEN and not proves_rollback(error):
            self.ledger.record_end(error)

    async def _pragma(self, statement: Statement, arguments: str) -> Result:
        """A PRAGMA reads, or sets a value, so repeating it does no harm."""
        if self.in_transaction and self.began_early:
            await self._refuse_foreign_keys_change(statement)
        request = encode.execute(statement.sql, arguments)
        return await self._run_and_read_settings(request, statement.sql, Repeat.FREELY, frozenset())

    async def _refuse_foreign_keys_change(self, statement: Statement) -> None:
        """SQLite would silently ignore the PRAGMA, in a transaction that the application may not know about."""
        assigned = settings_in(statement.sql).get("foreign_keys")
        if assigned is None:
            return
        current = await self._pragma(classify("PRAGMA foreign_keys"), "")
        if current.rows != [(0 if assigned in _OFF else 1,)]:
            raise ProgrammingError(
                "PRAGMA foreign_keys has no effect in the transaction that SERIALIZABLE or with_for_update() began; "
                "run the PRAGMA before the first statement, or after commit()"
            )

    async def _run_and_read_settings(self, first: str, sql: str, repeat: Repeat, functions: frozenset[str]) -> Result:
        """Asks the node for the settings that `sql` assigns, since a PRAGMA may have no effect in a transaction."""
        assigned = settings_in(sql)
        if self.in_transaction:
            assigned.pop("foreign_keys", None)
        request = pipeline([first, *(encode.execute(f"PRAGMA {name}") for name in assigned)], repeat)
        # A script may change the schema, and a PRAGMA may check the whole database.
        request.is_slow = repeat is Repeat.NEVER or not assigned
        request.functions = functions
        answer = await self.session.run(request)
        for name, setting in zip(assigned, answer.results[1:], strict=False):
            if setting is not None and setting.rows:
                self._remember_setting(name, assigned[name], setting.rows[0][0])
        if answer.error is not None:
            raise answer.error
        assert answer.results[0] is not None
        return answer.results[0]

    def _remember_setting(self, name: str, assigned: str, value: int) -> None:
        settings = self.session.settings
        if name == "foreign_keys" and value:
            if assigned in _OFF and name not in settings:
                # The PRAGMA had no effect. Restoring this value would make the database's default an explicit choice.
                return
            self.session.has_explicit_foreign_keys = True
        settings[name] = value

    def _forget_deferral(self) -> None:
        """`defer_foreign_keys` ends with the transaction that it was set for."""
        if not self.in_transaction:
            self.session.settings.pop("defer_foreign_keys", None)

    async def _execute_batch(self, statement: Statement, rows: list[str], begin: str | None) -> int:
        """Splits the rows further if the node or a proxy has a lower limit than the default."""
        try:
            return await self._send_batch(statement, rows, begin)
        except Error as error:
            if error.code != "BODY_TOO_LARGE" or len(rows) == 1:
                raise
        half = len(rows) // 2
        changed = await self._execute_batch(statement, rows[:half], begin)
        return changed + await self._execute_batch(statement, rows[half:], begin)

    async def _send_batch(self, statement: Statement, rows: list[str], begin: str | None) -> int:
        """As in `sqlite3`, the first row that fails ends the batch, and the rows before it stay."""
        commits = not self.in_transaction and begin is None
        steps = []
        if not self.in_transaction:
            steps.append(encode.step(encode.statement(begin or "BEGIN IMMEDIATE")))
        first_row = len(steps)
        steps += encode.stored_steps(rows, first_row)
        if commits:
            steps.append(encode.step(encode.statement("COMMIT"), encode.succeeded(0)))
        requests = encode.with_stored_sql(statement.sql, encode.batch(steps))
        request = pipeline(requests, Repeat.UNDER_KEY if commits else Repeat.FREELY, self._is_migration)
        request.functions = statement.session_functions
        answer = await self.session.run(request)

        results = [result for result in answer.results[first_row : first_row + len(rows)] if result is not None]
        is_unprepared = answer.error is not None and answer.error.code in _UNPREPARED_CODES and not results
        if commits or (first_row == 1 and is_unprepared):
            # A COMMIT that breaks a deferred foreign key leaves its transaction open.
            with contextlib.suppress(Error):
                await self.abort()
        self._forget_deferral()
        if commits and answer.results[-1] is None and isinstance(answer.error, IntegrityError):
            # OR ROLLBACK or a deferred key has undone the whole batch. In autocommit it may undo only its own row.
            results = [await self._execute_alone(statement, arguments) for arguments in rows]
            return sum(result.affected_rows for result in results)
        for result in results:
            self._count(statement, result, request.was_repeated)
        if answer.error is not None:
            raise answer.error
        if len(results) < len(rows):
            # A stored answer does not keep the error of a step.
            message = "a row failed, and its error was lost with the first answer; the rows before it are written"
            raise make_error("SQLITE_ERROR", message)
        return sum(result.affected_rows for result in results)

    def _count(self, statement: Statement, result: Result, was_repeated: bool) -> None:
        if statement.kind is Kind.DML or (statement.kind is Kind.OTHER and result.affected_rows):
            self.total_changes += result.affected_rows
            # After any other statement, 0 means that this session has inserted nothing yet.
            if result.last_insert_rowid or (statement.is_insert and result.affected_rows):
                self.last_insert_rowid = result.last_insert_rowid or 0
            # A stored answer does not set the counters of the new session.
            if not was_repeated and self.session.lost_counters:
                self.session.lost_counters -= {"changes", "syncline_receipt"}
                if statement.is_insert and result.affected_rows:
                    self.session.lost_counters.discard("last_insert_rowid")


def _cursor_request(sql: str, arguments: str) -> Request:
    return Request(CURSOR, f'"batch":{{"steps":[{{"stmt":{encode.statement(sql, arguments)}}}]}}', Repeat.FREELY)


def _functions_called(statement: Statement) -> frozenset[str]:
    """A trigger or a view only mentions its functions."""
    return frozenset() if statement.kind is Kind.SCHEMA else statement.session_functions


def _last_result(answer: Answer) -> Result:
    if answer.error is not None:
        raise answer.error
    result = answer.results[-1]
    assert result is not None, "a step is skipped only after an error"
    return result


def _batches(rows: Iterable[str], max_bytes: int) -> Iterator[list[str]]:
    """Groups the rows. If one cannot be produced or bound, the rows before it still run, as in `sqlite3`."""
    batch: list[str] = []
    size = 0
    remaining = iter(rows)
    while True:
        try:
            row = next(remaining, None)
            if row is None:
                break
            row_size = len(row.encode()) + _STEP_OVERHEAD_BYTES
        except Exception:
            if batch:
                yield batch
            raise
        if batch and (size + row_size > max_bytes or len(batch) == _MAX_BATCH_ROWS):
            yield batch
            batch = []
            size = 0
        batch.append(row)
        size += row_size
    if batch:
        yield batch
