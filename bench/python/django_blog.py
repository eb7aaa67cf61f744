"""A blog in Django, on the database that DATABASE_URL names.

Requests go through the WSGI handler. There is no web server, middleware or template, which would add the same time to
both databases and so hide their difference.
"""

import io
import os
from typing import Any
from urllib.parse import urlsplit

from django.conf import settings
from django.core.wsgi import get_wsgi_application
from django.db import connection, models, transaction
from django.http import HttpRequest, JsonResponse
from django.urls import path


def database_settings(url: str) -> dict[str, Any]:
    parts = urlsplit(url)
    if parts.scheme == "http":
        return {"ENGINE": "syncline.django", "NAME": url}
    if parts.scheme == "sqlite":
        options = {"transaction_mode": "IMMEDIATE"}
        return {"ENGINE": "django.db.backends.sqlite3", "NAME": parts.path[1:], "OPTIONS": options}
    return {
        "ENGINE": "django.db.backends.postgresql",
        "NAME": parts.path[1:],
        "USER": parts.username,
        "HOST": parts.hostname,
        "PORT": parts.port,
    }


settings.configure(
    DATABASES={"default": {**database_settings(os.environ["DATABASE_URL"]), "CONN_MAX_AGE": None}},
    DEBUG_PROPAGATE_EXCEPTIONS=True,
    ROOT_URLCONF=__name__,
    TIME_ZONE="UTC",
)
application = get_wsgi_application()


class Model(models.Model):
    class Meta:
        abstract = True
        app_label = "blog"


class Author(Model):
    name = models.TextField()
    is_active = models.BooleanField()


class Article(Model):
    author = models.ForeignKey(Author, models.CASCADE)
    title = models.TextField()
    body = models.TextField()
    comments = models.IntegerField()
    created = models.DateTimeField()


class Comment(Model):
    article = models.ForeignKey(Article, models.CASCADE)
    author = models.ForeignKey(Author, models.CASCADE)
    body = models.TextField()
    created = models.DateTimeField(auto_now_add=True)


def show_article(request: HttpRequest, user_id: int, article_id: int) -> JsonResponse:
    user = Author.objects.get(pk=user_id)
    article = Article.objects.select_related("author").get(pk=article_id)
    latest = article.comment_set.select_related("author").order_by("-id")[:20]
    comments = [(comment.author.name, comment.body, comment.created) for comment in latest]
    return JsonResponse({"user": user.name, "author": article.author.name, "body": article.body, "comments": comments})


def add_comment(request: HttpRequest, user_id: int, article_id: int) -> JsonResponse:
    user = Author.objects.get(pk=user_id)
    with transaction.atomic():
        article = Article.objects.get(pk=article_id)
        comment = Comment.objects.create(article=article, author=user, body="A new comment. " * 8)
        Article.objects.filter(pk=article_id).update(comments=models.F("comments") + 1)
    return JsonResponse({"id": comment.pk})


urlpatterns = [
    path("<int:user_id>/<int:article_id>", show_article),
    path("<int:user_id>/<int:article_id>/comments", add_comment),
]


def serve(method: str, route: str) -> bytes:
    response = application({"REQUEST_METHOD": method, "PATH_INFO": route, "wsgi.input": io.BytesIO()}, lambda *_: None)
    response.close()
    assert response.status_code == 200, response.content
    return response.content


def read(user_id: int, article_id: int) -> bytes:
    return serve("GET", f"/{user_id}/{article_id}")


def reconnect_and_read(user_id: int, article_id: int) -> bytes:
    """What each request does with Django's default, CONN_MAX_AGE = 0."""
    connection.close()
    return read(user_id, article_id)


def write(user_id: int, article_id: int) -> None:
    serve("POST", f"/{user_id}/{article_id}/comments")
