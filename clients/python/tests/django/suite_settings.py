"""Settings for Django's own tests: at the node SYNCLINE_URL, or without it on Django's SQLite backend."""

import json
import os
import unittest

import django
from django.test.runner import DiscoverRunner


def database(alias):
    url = os.environ.get("SYNCLINE_URL")
    if not url:
        return {"ENGINE": "django.db.backends.sqlite3"}
    return {"ENGINE": "syncline.django", "NAME": f"{url}/main", "TEST": {"NAME": f"{url}/test_{alias}"}}


DATABASES = {"default": database("default"), "other": database("other")}
SECRET_KEY = "django_tests_secret_key"
PASSWORD_HASHERS = ["django.contrib.auth.hashers.MD5PasswordHasher"]
if django.VERSION < (6,):
    DEFAULT_AUTO_FIELD = "django.db.models.AutoField"
USE_TZ = False
TEST_RUNNER = "suite_settings.RecordingRunner"


class RecordingResult(unittest.TextTestResult):
    def __init__(self, *arguments, **options):
        super().__init__(*arguments, **options)
        self.started = []

    def startTest(self, test):
        super().startTest(test)
        self.started.append(test.id())


class RecordingRunner(DiscoverRunner):
    """Writes `{test: [outcome, details]}` to the file OUTCOMES."""

    def get_resultclass(self):
        return RecordingResult

    def suite_result(self, suite, result, **options):
        # This runs last, so a run that fails to empty its databases leaves no file.
        outcomes = dict.fromkeys(result.started, ("passed", ""))
        unexpected = [(test, "unexpected success") for test in result.unexpectedSuccesses]
        for outcome, tests in [
            ("skipped", result.skipped + result.expectedFailures),
            ("failed", result.failures + result.errors + unexpected),
        ]:
            for test, details in tests:
                # A subtest that fails counts for its test. One that is skipped counts on its own.
                if outcome == "failed":
                    test = getattr(test, "test_case", test)
                outcomes[test.id()] = (outcome, details)
        with open(os.environ["OUTCOMES"], "w") as file:
            json.dump(outcomes, file)
        return super().suite_result(suite, result, **options)
