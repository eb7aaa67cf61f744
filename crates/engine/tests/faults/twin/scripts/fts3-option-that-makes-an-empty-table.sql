-- writer in memory
CREATE VIRTUAL TABLE f8 USING fts3( y);
INSERT INTO "f8"("f8") VALUES ('merge=5,2');
