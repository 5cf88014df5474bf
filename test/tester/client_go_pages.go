package tester

import (
	"iter"

	"github.com/shoal-kv/shoal"
)

// pager is Tx.Page, or DB.Page with its context.
type pager func(r shoal.Range, cursor string, n int, options ...shoal.ScanOption) ([]shoal.Row, string, error)

// inPages returns a scan that reads a page of n rows, and with all set also the following pages. They grow,
// so that a large range needs few of them.
func inPages(page pager, n int, all bool) func(shoal.Range, ...shoal.ScanOption) iter.Seq2[shoal.Row, error] {
	return func(r shoal.Range, options ...shoal.ScanOption) iter.Seq2[shoal.Row, error] {
		return func(yield func(shoal.Row, error) bool) {
			for cursor, n := "", n; ; n *= 3 {
				rows, next, err := page(r, cursor, n, options...)
				if err != nil {
					yield(shoal.Row{}, err)
				}
				for _, row := range rows {
					if !yield(row, nil) {
						return
					}
				}
				if cursor = next; cursor == "" || !all {
					return
				}
			}
		}
	}
}
