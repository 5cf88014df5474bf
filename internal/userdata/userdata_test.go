package userdata

import (
	"fmt"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestTheTypesAreHiddenWhateverTheWordsAroundThem(t *testing.T) {
	key := Key("a\"\\\xff›\n")
	for _, tc := range []struct {
		verb          string
		value         any
		shown, hidden string
	}{
		{"%v", key, "key 61225CFFE280BA0A", "key ?"},
		{"%s", key, "key 61225CFFE280BA0A", "key ?"},
		{"%x", key, "key 61225CFFE280BA0A", "key ?"},
		{"%.2v", key, "key 6122", "key ?"},
		{"%q", key, `key "a\"\\\xff›\n"`, `key "?"`},
		{"%.1q", key, `key "a"`, `key "?"`},
		{"%v", Range([]byte("a"), nil), "[61, )", "[?)"},
	} {
		require.Equal(t, tc.shown, fmt.Sprintf(tc.verb, tc.value))
		line := func(text string) []byte { return []byte(strconv.Quote("unheard-of " + text + " in region 3132")) }
		require.Equal(t, string(line(tc.hidden)), string(Hide(line(tc.shown))))
	}
}
