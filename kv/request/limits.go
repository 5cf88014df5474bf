package request

import (
	"bytes"
	"cmp"
	"fmt"

	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/raftstore/entry"
	"github.com/shoal-kv/shoal/kv/storage"
)

// Limits are the limits for one request. WithDefaults sets the zero fields that have a default.
type Limits struct {
	// MaxKeySize is in bytes. The default is 8 KiB.
	MaxKeySize int
	// MaxEntrySize limits the size of one write request in a raft entry: its keys and values with their lengths.
	// The default is 8 MiB.
	MaxEntrySize int
	// MaxScanRows is the greatest limit that a scan may have. 0 means no limit.
	MaxScanRows int
	// MaxResponseSize limits the size of one answer, in bytes (CheckPairs). The default is 256 MiB. A larger
	// scan fails: after a shorter page, the client would assume that the region has no more keys.
	MaxResponseSize int
	// PageSize is the size at which a scan ends if its client accepts a short page. The default is 512 KiB.
	PageSize int
}

// WithDefaults returns l with the defaults in place of zeros.
func (l Limits) WithDefaults() Limits {
	for _, f := range []struct {
		field *int
		value int
	}{{&l.MaxKeySize, 8 << 10}, {&l.MaxEntrySize, 8 << 20}, {&l.MaxResponseSize, 256 << 20}, {&l.PageSize, 512 << 10}} {
		if *f.field <= 0 {
			*f.field = f.value
		}
	}
	return l
}

// LimitError reports a request that exceeds a limit. The request was not performed.
type LimitError struct {
	// What is the limited quantity, and Setting the configuration item of its limit.
	What, Setting string
	Actual, Limit int
}

func (e *LimitError) Error() string {
	return fmt.Sprintf("max %s exceeded, size: %d, limit: %d (%s)", e.What, e.Actual, e.Limit, e.Setting)
}

// ErrorCode implements errcode.Coder.
func (*LimitError) ErrorCode() errcode.Code { return errcode.TooLarge }

// InvalidError reports an invalid request. The request was not performed.
type InvalidError struct {
	Reason string
	// Code is zero for errcode.Invalid.
	Code errcode.Code
}

func (e *InvalidError) Error() string { return e.Reason }

// ErrorCode implements errcode.Coder.
func (e *InvalidError) ErrorCode() errcode.Code { return cmp.Or(e.Code, errcode.Invalid) }

// The configuration items that a LimitError names.
const (
	settingKeySize      = "storage.max-key-size"
	settingEntrySize    = "raftstore.raft-entry-max-size"
	settingScanRows     = "server.max-scan-rows"
	settingResponseSize = "server.max-response-size"
)

// CheckKey returns an error for a key that is too long. The empty key is valid.
func (l *Limits) CheckKey(key []byte) error {
	if len(key) > l.MaxKeySize {
		return &LimitError{What: "key size", Setting: settingKeySize, Actual: len(key), Limit: l.MaxKeySize}
	}
	return nil
}

// CheckRange returns an error for the bounds of a range that is deleted. An empty start means the first key,
// and an empty end the region's end.
func CheckRange(start, end []byte) (empty bool, err error) {
	if len(end) == 0 {
		return false, nil
	}
	order := bytes.Compare(start, end)
	if order > 0 {
		return false, &InvalidError{Reason: "the start key of a range must not be above its end key"}
	}
	return order == 0, nil
}

// SizeOf returns the size of writes in a raft entry.
func SizeOf(writes []storage.Modify) (size int) {
	for i := range writes {
		size += entry.OpSize(len(writes[i].Key), len(writes[i].Value))
	}
	return size
}

// CheckEntry returns an error if a write of size bytes exceeds the limit.
func (l *Limits) CheckEntry(size int) error {
	if size > l.MaxEntrySize {
		return &LimitError{What: "entry size", Setting: settingEntrySize, Actual: size, Limit: l.MaxEntrySize}
	}
	return nil
}

// CheckRows returns an error if a scan's limit exceeds MaxScanRows.
func (l *Limits) CheckRows(rows uint32) error {
	if l.MaxScanRows > 0 && int64(rows) > int64(l.MaxScanRows) {
		return &LimitError{What: "scan limit", Setting: settingScanRows, Actual: int(rows), Limit: l.MaxScanRows}
	}
	return nil
}

// CheckResponse returns an error if a response of size bytes exceeds the limit.
func (l *Limits) CheckResponse(size int) error {
	if size > l.MaxResponseSize {
		return &LimitError{What: "response size", Setting: settingResponseSize, Actual: size, Limit: l.MaxResponseSize}
	}
	return nil
}

// PairSize is the memory that a pair needs in addition to its key and value.
const PairSize = 96

// CheckPairs returns an error if a response with a number of pairs exceeds the limit. size is the size of
// their keys and values. Each pair counts as at least PairSize: a scan may request any number of rows, and
// very short ones need much more memory than their keys and values.
func (l *Limits) CheckPairs(pairs, size int) error { return l.CheckResponse(max(size, pairs*PairSize)) }

// ParseCF calls engine.ParseCF and returns a typed error.
func ParseCF(name string) (engine.CF, error) {
	cf, ok := engine.ParseCF(name)
	if !ok {
		return 0, &InvalidError{Reason: fmt.Sprintf("unknown column family %q: there are default, lock and write", name)}
	}
	return cf, nil
}
