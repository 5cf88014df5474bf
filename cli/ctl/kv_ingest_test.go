//go:build e2e

package ctl

import (
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/require"
)

// ingest loads a sorted file. Other keys stay, and of two rows with one key the later one counts. The first
// row that is out of order ends the import.
func (c kvCluster) ingest(t *testing.T) {
	ctl(t, "kv", "put", "load/bb", "old")
	args := []string{"kv", "import", "-", "--format", "csv", "--ingest", "--prefix", "load/"}
	out, err := runWith("key,value\na,1\nb,2\nb,3\nc,\n", append(args, "-o", "json")...)
	require.NoError(t, err)
	var did outcome
	require.NoError(t, json.Unmarshal([]byte(out), &did))
	require.EqualValues(t, 3, did.Rows)
	keys, values, err := c.client.Scan(t.Context(), []byte("load/"), []byte("load0"), 10)
	require.NoError(t, err)
	require.Equal(t, [][]byte{[]byte("load/a"), []byte("load/b"), []byte("load/bb"), []byte("load/c")}, keys)
	require.Equal(t, [][]byte{[]byte("1"), []byte("3"), []byte("old"), {}}, values)

	_, err = runWith("key,value\nb,x\na,x\n", args...)
	require.ErrorContains(t, err, "row 2 (line 3): its key comes before that of the row above")
	require.ErrorContains(t, err, "no row is written")
	require.Equal(t, "1\n", ctl(t, "kv", "get", "load/a"))
	_, err = runWith("key,value\na,x\n", append(args, "--skip", "2")...)
	require.ErrorContains(t, err, "--skip leaves out 2")
	_, err = runWith("key,value\na,x\n", append(args, "--timeout", "20us")...)
	require.ErrorContains(t, err, "for 20µs the rows from key")
	_, err = runWith("key,value\na,x\n", append(args, "--cf", "write")...)
	require.ErrorContains(t, err, "leave --cf out")
}
