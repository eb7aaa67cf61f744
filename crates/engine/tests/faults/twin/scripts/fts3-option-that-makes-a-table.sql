CREATE VIRTUAL TABLE f USING fts3(x, y);
INSERT INTO f(x) VALUES ('hello'), ('again');
INSERT INTO f(f) VALUES ('automerge=4');
INSERT INTO f(x) VALUES ('world');
