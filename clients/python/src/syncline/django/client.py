"""`manage.py dbshell`."""

from typing import Any

from django.db.backends.base.client import BaseDatabaseClient

from syncline import options


class DatabaseClient(BaseDatabaseClient):
    """Runs `syncline shell` at the first address."""

    executable_name = "syncline"

    @classmethod
    def settings_to_cmd_args_env(
        cls, settings_dict: dict[str, Any], parameters: list[str]
    ) -> tuple[list[str], dict[str, str] | None]:
        given = settings_dict["OPTIONS"]
        token = given.get("token") or settings_dict["PASSWORD"] or None
        parsed = options.parse(settings_dict["NAME"], {"token": token, "ca": given.get("ca")})
        node = parsed.addresses[0]
        url = f"{'https' if node.uses_tls else 'http'}://{node.authority}{node.path}"

        environment = {}
        if parsed.token:
            environment["SYNCLINE_TOKEN"] = parsed.token
            # `parse` has refused a plain link to which the user has not agreed.
            if not node.uses_tls:
                environment["SYNCLINE__TLS__MODE"] = "external"
        if parsed.ca:
            environment["SSL_CERT_FILE"] = parsed.ca
        return [cls.executable_name, "shell", url, *parameters], environment or None
