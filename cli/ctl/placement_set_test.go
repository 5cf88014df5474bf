package ctl

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// An editor may save rules with a byte-order mark or in UTF-16.
func TestRulesFromAnyEditor(t *testing.T) {
	const rule = `{"group_id":"pd","id":"a","role":"voter","count":3}`
	wide := []byte("\xff\xfe")
	for _, b := range []byte(rule) {
		wide = append(wide, b, 0)
	}
	for name, text := range map[string][]byte{"marked.json": []byte("\ufeff" + rule), "utf16.json": wide} {
		file := filepath.Join(t.TempDir(), name)
		require.NoError(t, os.WriteFile(file, text, 0o600))
		rules, err := readRules(nil, file)
		require.NoError(t, err, name)
		require.Len(t, rules, 1)
		require.Equal(t, "a", rules[0].ID)
	}
}
