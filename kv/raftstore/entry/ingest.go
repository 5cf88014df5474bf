package entry

import (
	"encoding/binary"
	"strings"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/kv/engine"
)

// Table is a table that an Ingest adds to a region's data. Every replica has it under this name.
type Table struct {
	Name string
	// Keys is the number of its writes, Bytes the size of their keys and values.
	Keys, Bytes uint64
}

// HasRecords reports whether the table has commit records. A name contains the column family between dashes.
func (t Table) HasRecords() bool { return strings.Contains(t.Name, "-"+engine.Write.String()+"-") }

// EncodeIngest returns the body that adds tables.
func EncodeIngest(tables []Table) []byte {
	var body []byte
	for _, t := range tables {
		body = binary.AppendUvarint(body, uint64(len(t.Name)))
		body = append(body, t.Name...)
		body = binary.AppendUvarint(binary.AppendUvarint(body, t.Keys), t.Bytes)
	}
	return body
}

// DecodeIngest reads a body of EncodeIngest, with at least one table.
func DecodeIngest(body []byte) ([]Table, error) {
	var tables []Table
	d := decoder{unread: body}
	for len(d.unread) > 0 {
		tables = append(tables, Table{Name: string(d.bytes()), Keys: d.uvarint(), Bytes: d.uvarint()})
	}
	if d.bad || len(tables) == 0 {
		return nil, errors.Annotate(ErrMalformed, "ingest")
	}
	return tables, nil
}
