"""The database settings of a Django project on a cluster of three nodes."""

DATABASES = {
    "default": {
        "ENGINE": "syncline.django",
        "NAME": "https://a:8080/main,https://b:8080/main,https://c:8080/main",
        "CONN_MAX_AGE": 60,
        "OPTIONS": {"transaction_mode": "IMMEDIATE"},
        "TEST": {"NAME": "http://localhost:8080/test_main"},
    }
}
