\set k random(1, :accounts)
SELECT * FROM accounts WHERE id <= :k ORDER BY id DESC LIMIT 10;
