package kvclient

import "github.com/shoal-kv/shoal/internal/errcode"

// ExceedsLimit reports whether a store has refused a request because of its size.
func ExceedsLimit(err error) bool { return errcode.OfAny(err) == errcode.TooLarge }

// InHalves calls write for the rows with the indexes in [from, to). If a store refuses their size, it writes
// first one half and then the other in the same way. So a row that fits alone never fails because of its
// neighbours, whatever limit the stores have. To write a row twice must do no harm.
func InHalves(from, to int, write func(from, to int) error) error {
	err := write(from, to)
	if to-from < 2 || !ExceedsLimit(err) {
		return err
	}
	middle := (from + to) / 2
	if err := InHalves(from, middle, write); err != nil {
		return err
	}
	return InHalves(middle, to, write)
}
