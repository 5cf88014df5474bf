package rowfile

import (
	"encoding/csv"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/stretchr/testify/require"
)

func readRecords(r *records) (all [][]string, err error) {
	for {
		record, err := r.next()
		if err == io.EOF {
			return all, nil
		}
		if err != nil {
			return all, err
		}
		all = append(all, record)
	}
}

func TestRecordsKeepEveryByteBetweenQuotes(t *testing.T) {
	const in = "k,\"a\r\nb\rc\r\r\n\"\r\n\r\n\"\",x\ry\r"
	r := newRecords(iotest.OneByteReader(strings.NewReader(in)), ',', limit)
	got, err := readRecords(r)
	require.NoError(t, err)
	require.Equal(t, [][]string{{"k", "a\r\nb\rc\r\r\n"}, {"", "x\ry"}}, got)
}

// The reader takes runs of ordinary bytes from its buffer. That changes neither a record nor its limit.
func TestRunsOfBytesEqualSingleBytes(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	pieces := []string{"a", "bcd", strings.Repeat("e", 600), ",", `,"`, `"`, `""`, "\r", "\n"}
	for range 2000 {
		var in string
		for range rng.IntN(8) {
			in += pieces[rng.IntN(len(pieces))]
		}
		limit := max(1, len(in)+2-rng.IntN(6))
		want, wantErr := newRecords(iotest.OneByteReader(strings.NewReader(in)), ',', limit).next()
		got, err := newRecords(strings.NewReader(in), ',', limit).next()
		require.Equal(t, fmt.Sprintf("%q %v", want, wantErr), fmt.Sprintf("%q %v", got, err), "%q", in)
	}
}

// FuzzRecords compares the reader with the standard one. They differ only in CR LF between quotes.
func FuzzRecords(f *testing.F) {
	for _, seed := range []string{
		"a,b\n", "a,\"b\"\"c\nd\"\n\n,\n", "a\"b", "\"a\"b", "\"a", "\"\"\r\n\r",
		",\"\r\n\"\r",
	} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, in string) {
		std := csv.NewReader(strings.NewReader(in))
		std.FieldsPerRecord = -1
		var want [][]string
		record, wantErr := std.Read()
		for ; wantErr == nil; record, wantErr = std.Read() {
			want = append(want, record)
		}
		got, err := readRecords(newRecords(strings.NewReader(in), ',', 1<<20))
		require.Equal(t, wantErr == io.EOF, err == nil, "%q: %v, not %v", in, err, wantErr)
		require.Len(t, got, len(want))
		for i, record := range got {
			for j := range record {
				record[j] = strings.ReplaceAll(record[j], "\r\n", "\n")
			}
			require.Equal(t, want[i], record)
		}
	})
}
