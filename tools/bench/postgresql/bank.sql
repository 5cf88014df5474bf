\set x random(1, :accounts)
\set y 1 + (:x + random(0, :accounts - 2)) % :accounts
\set a least(:x, :y)
\set b greatest(:x, :y)
\set part random(1, 100) * (case when :x < :y then 1 else -1 end)
BEGIN;
SELECT max(amount) FILTER (WHERE id = :a) AS va, max(amount) FILTER (WHERE id = :b) AS vb
  FROM (SELECT id, amount FROM accounts WHERE id IN (:a, :b) ORDER BY id FOR UPDATE) locked \gset
\set va :va - :part
\set vb :vb + :part
UPDATE accounts SET amount = CASE WHEN id = :a THEN :va::bigint ELSE :vb::bigint END WHERE id IN (:a, :b);
COMMIT;
