UPDATE counter SET amount = amount + 1 WHERE id = 1;
