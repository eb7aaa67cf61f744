"""An `atomic()` block whose transaction was lost must end with an error.

After a failed write, Django sets `needs_rollback`. If the application catches that error, the enclosing block rolls
back and raises nothing. That suits an error which the application expected. But a failover can fail any statement, also
one under a catch-all handler, as around a search index, and the request would report success for writes that are gone.

So once the transaction is lost, `needs_rollback` reads as false. Django then tries to commit, which raises.
"""

from types import TracebackType

from django.db import OperationalError
from django.db.backends.base.base import BaseDatabaseWrapper
from django.db.utils import DatabaseErrorWrapper
from django.utils.functional import cached_property

import syncline


class LostTransactions(BaseDatabaseWrapper):
    is_transaction_lost = False
    _needs_rollback = False

    @property
    def needs_rollback(self) -> bool:
        return self._needs_rollback and not self.is_transaction_lost

    @needs_rollback.setter
    def needs_rollback(self, is_needed: bool) -> None:
        self._needs_rollback = is_needed

    @cached_property
    def wrap_database_errors(self) -> LossDetector:
        return LossDetector(self)

    def set_rollback(self, rollback: bool) -> None:
        super().set_rollback(rollback)
        # The application asks for a rollback, so it expects no commit.
        if rollback:
            self.is_transaction_lost = False

    def _commit(self) -> None:
        if self._needs_rollback and self.is_transaction_lost:
            raise OperationalError("the transaction was rolled back after an error that was caught; run it again")
        super()._commit()
        self.is_transaction_lost = False

    def _rollback(self) -> None:
        self.is_transaction_lost = False
        super()._rollback()

    def _close(self) -> None:
        self.is_transaction_lost = False
        super()._close()


class LossDetector(DatabaseErrorWrapper):
    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        if isinstance(error, syncline.Error) and self.wrapper.in_atomic_block and _ends_transaction(error):
            self.wrapper.is_transaction_lost = True
        super().__exit__(kind, error, traceback)


def _ends_transaction(error: syncline.Error) -> bool:
    is_conflict = error.sqlite_errorname == "SQLITE_BUSY_SNAPSHOT"
    return is_conflict or error.code in ("TRANSACTION_ROLLED_BACK", "TRANSACTION_TIMEOUT")
