#!/usr/bin/env bash
# Prints N accounts below bank/ as CSV for a bulk load, which is much faster than the transactions of `shoal bench txn`.
# The values are like those of that command: the account's number, its amount, and a part that cannot be compressed.
exec perl -e 'print "key:text,value:hex\n"; open R, "<", "/dev/urandom";
	for (0 .. $ARGV[0] - 1) { read R, $r, 48; printf "bank/%019d,%s\n", $_, unpack "H*", pack "Q>Q>a112", $_, 1000, $r }' "${1:?N}"
