\set k random(1, :accounts)
SELECT * FROM accounts WHERE id >= :k ORDER BY id LIMIT 1000;
