"""Stores a blob and reads it back, with SQLAlchemy's ORM."""

import os

import sqlalchemy as sa
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column

url = "syncline+" + os.environ["SYNCLINE_URL"]
engine = sa.create_engine(url, connect_args={"token": os.environ.get("SYNCLINE_TOKEN")})


class Base(DeclarativeBase):
    pass


class Picture(Base):
    __tablename__ = "py_pictures"
    id: Mapped[int] = mapped_column(primary_key=True)
    body: Mapped[bytes]


Base.metadata.drop_all(engine)
Base.metadata.create_all(engine)
with Session(engine) as session, session.begin():
    session.add(Picture(body=b"\x89PNG"))
with Session(engine) as session:
    print(session.scalars(sa.select(Picture)).one().body)
