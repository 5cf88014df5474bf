package shoal

import (
	"context"
	"encoding/base64"
	"encoding/binary"
	"hash/crc32"
	"iter"
	"math"
	"slices"

	"github.com/shoal-kv/shoal/internal/keyrange"
)

// Page returns up to n rows of a range, and the cursor of the next page. The cursor is empty before the first
// page and after the last. [Reverse] and [KeysOnly] work as in a scan, and n replaces a [Limit].
//
// A cursor is a position between two keys, so it never expires, and it serves both directions: the cursor of
// a page leads to the rows before that page if the direction is reversed. It is safe in a URL, and the
// clients for Python and TypeScript accept it too. It is not encrypted, and contains the page's last key.
//
// A cursor may come from an untrusted caller, because no cursor leads out of the range. One that is damaged
// or lies outside is [ErrInvalid].
//
// In an Update, the transaction depends on the page and on the row after it.
func (tx *Tx) Page(r Range, cursor string, n int, options ...ScanOption) (rows []Row, next string, err error) {
	rows, next, err = page(tx.Scan, r, cursor, n, options)
	return rows, next, tx.fail(err)
}

// Page is [Tx.Page] in a [DB.View] of its own.
func (db *DB) Page(ctx context.Context, r Range, cursor string, n int, options ...ScanOption) ([]Row, string, error) {
	scan := func(r Range, options ...ScanOption) iter.Seq2[Row, error] { return db.Scan(ctx, r, options...) }
	return page(scan, r, cursor, n, options)
}

func page(scan func(Range, ...ScanOption) iter.Seq2[Row, error], r Range, cursor string, n int, options []ScanOption,
) (rows []Row, next string, err error) {
	if n < 1 {
		return nil, "", errorf(ErrInvalid, "the size of a page is %d; it must be at least 1", n)
	}
	reverse := scanOptionsOf(options).reverse
	if r, err = r.from(cursor, reverse); err != nil {
		return nil, "", err
	}
	oneMore := Limit(min(n, math.MaxInt-1) + 1) // that row shows whether another page follows
	for row, err := range scan(r, append(slices.Clip(options), oneMore)...) {
		if err != nil {
			return nil, "", err
		}
		rows = append(rows, row)
	}
	switch {
	case len(rows) <= n:
		return rows, "", nil
	case reverse:
		return rows[:n:n], cursorAt(rows[n-1].Key), nil
	}
	return rows[:n:n], cursorAt(keyrange.After(rows[n-1].Key)), nil
}

// from returns the part of a range that lies ahead of a cursor.
func (r Range) from(cursor string, reverse bool) (Range, error) {
	if cursor == "" {
		return r, nil
	}
	// Only the exact text counts, because the three languages' decoders forgive different mistakes. An empty
	// boundary would remove the end of the range.
	decoded, _ := base64.RawURLEncoding.DecodeString(cursor)
	if len(decoded) <= 1+crc32.Size {
		return r, errDamagedCursor
	}
	switch boundary := decoded[1 : len(decoded)-crc32.Size]; {
	case cursorAt(boundary) != cursor:
		return r, errDamagedCursor
	case !keyrange.Range(r).Contains(boundary):
		return r, errForeignCursor
	case reverse:
		return Range{r.Start, boundary}, nil
	default:
		return Range{boundary, r.End}, nil
	}
}

var (
	errDamagedCursor = errorf(ErrInvalid, "the cursor is damaged: pass it unchanged, or begin again without one")
	errForeignCursor = errorf(ErrInvalid, "the cursor lies outside of the range: pass the range of its page, or begin again without a cursor")
)

// cursorFormat is the first byte of a cursor. Programs keep cursors, so each release must accept this format.
const cursorFormat = 1

// cursorAt returns the cursor between the keys below a boundary and all others. Without the checksum, a
// cursor that was cut off would silently name an earlier position.
func cursorAt(boundary []byte) string {
	b := append([]byte{cursorFormat}, boundary...)
	return base64.RawURLEncoding.EncodeToString(binary.BigEndian.AppendUint32(b, crc32.ChecksumIEEE(b)))
}
