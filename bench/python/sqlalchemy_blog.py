"""A blog in SQLAlchemy's ORM, on the database that DATABASE_URL names. The engine has its default settings."""

import os
from datetime import datetime

from sqlalchemy import ForeignKey, create_engine, select
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, joinedload, mapped_column, relationship

DIALECTS = {"http": "syncline", "postgres": "postgresql+psycopg", "sqlite": "sqlite"}

scheme, _, address = os.environ["DATABASE_URL"].partition("://")
engine = create_engine(f"{DIALECTS[scheme]}://{address}")


class Model(DeclarativeBase):
    id: Mapped[int] = mapped_column(primary_key=True)


class Author(Model):
    __tablename__ = "blog_author"
    name: Mapped[str]
    is_active: Mapped[bool]


class Article(Model):
    __tablename__ = "blog_article"
    author_id: Mapped[int] = mapped_column(ForeignKey(Author.id))
    author: Mapped[Author] = relationship()
    title: Mapped[str]
    body: Mapped[str]
    comments: Mapped[int]
    created: Mapped[datetime]


class Comment(Model):
    __tablename__ = "blog_comment"
    article_id: Mapped[int] = mapped_column(ForeignKey(Article.id))
    author_id: Mapped[int] = mapped_column(ForeignKey(Author.id))
    author: Mapped[Author] = relationship()
    body: Mapped[str]
    created: Mapped[datetime] = mapped_column(default=datetime.now)


def read(user_id: int, article_id: int) -> object:
    with Session(engine) as session:
        user = session.get_one(Author, user_id)
        article = session.get_one(Article, article_id, options=[joinedload(Article.author)])
        query = select(Comment).filter_by(article_id=article_id).options(joinedload(Comment.author))
        latest = session.scalars(query.order_by(Comment.id.desc()).limit(20))
        comments = [(comment.author.name, comment.body, comment.created.date()) for comment in latest]
        return user.name, article.author.name, article.body, comments


def write(user_id: int, article_id: int) -> None:
    with Session(engine) as session, session.begin():
        user = session.get_one(Author, user_id)
        article = session.get_one(Article, article_id)
        session.add(Comment(article_id=article.id, author=user, body="A new comment. " * 8))
        article.comments = Article.comments + 1
