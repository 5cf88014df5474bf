-- The free space in a page lets an update stay there, so that it changes no index.
CREATE TABLE customers (id bigint PRIMARY KEY, amount bigint NOT NULL, pad bytea NOT NULL) WITH (fillfactor = 80);
CREATE TABLE items (id bigint PRIMARY KEY, amount bigint NOT NULL, pad bytea NOT NULL) WITH (fillfactor = 80);
CREATE TABLE orders (id bigint PRIMARY KEY, customer bigint NOT NULL);
CREATE TABLE lines (of_order bigint, line int, item bigint NOT NULL, PRIMARY KEY (of_order, line));
CREATE TABLE users (id bigint PRIMARY KEY, address text COLLATE "C" NOT NULL UNIQUE, body bytea NOT NULL);
CREATE TABLE documents (id bigint PRIMARY KEY, body bytea NOT NULL);
CREATE TABLE events (id bigint PRIMARY KEY, body bytea NOT NULL);

CREATE FUNCTION transfer(payer bigint, payee bigint) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
	UPDATE customers SET amount = amount - 1 WHERE id = payer;
	UPDATE customers SET amount = amount + 1 WHERE id = payee;
END $$;

CREATE FUNCTION place_order(new_order bigint, buyer bigint, bought bigint[]) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
	UPDATE customers SET amount = amount - cardinality(bought) WHERE id = buyer;
	UPDATE items SET amount = amount - 1 WHERE id = ANY (bought);
	INSERT INTO orders VALUES (new_order, buyer);
	INSERT INTO lines SELECT new_order, line, item FROM unnest(bought) WITH ORDINALITY AS b (item, line);
END $$;
