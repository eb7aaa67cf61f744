CREATE TABLE t(id INTEGER PRIMARY KEY, doc TEXT);
INSERT INTO t VALUES (1, '{"a": 1}'), (2, 'no JSON');
ALTER TABLE t ADD COLUMN a GENERATED ALWAYS AS (json_extract(doc, '$.a'));
-- refill
-- compare
