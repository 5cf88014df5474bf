\set k random(1, 10)
BEGIN;
SELECT amount AS v FROM counters WHERE id = :k FOR UPDATE \gset
\set v :v + 1
UPDATE counters SET amount = :v WHERE id = :k;
COMMIT;
