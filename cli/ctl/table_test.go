package ctl

import (
	"testing"

	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/jedib0t/go-pretty/v6/text"
	"github.com/stretchr/testify/require"
)

func TestKeysThatBeginAlikeLookDifferent(t *testing.T) {
	const tenant = "tenants/4f0c2a9e-77d1-acme-eu/"
	lines := make([]topLine, 2)
	lines[0].Prefix, lines[1].Prefix = tenant+"orders/all", tenant+"invoices/all"
	fill := func(t table.Writer) { topRows(t, byPrefix, lines, len(lines)) }
	require.Contains(t, renderTable(0, fill), lines[1].Prefix, "a pipe gets whole keys")
	require.Contains(t, renderTable(200, fill), lines[1].Prefix, "so does a wide terminal")
	for _, width := range []int{100, 80, 60} {
		narrow := renderTable(width, fill)
		require.LessOrEqual(t, text.LongestLineLen(narrow), width)
		require.Regexp(t, `(?s)….*orders.*….*invoices`, narrow)
	}
}
