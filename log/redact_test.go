package log

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/BurntSushi/toml"
	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/internal/userdata"
)

// logged returns the line that a logger writes about an error.
func logged(t *testing.T, c Config, r Redaction, text string) string {
	t.Helper()
	var out bytes.Buffer
	l, err := newLogger(c, r.over(&out), new(Recent), nil)
	require.NoError(t, err)
	l.Info("it failed", zap.Uint64("region", 3132), zap.Error(errors.New(text)))
	require.NoError(t, l.Sync())
	return out.String()
}

func TestUsersDataIsHidden(t *testing.T) {
	for text, want := range map[string]string{
		"rule pd/replicas-user1-user5 is gone":                         "rule pd/replicas-? is gone",
		"key 6B is not in region 31 [61, 7A)":                          "key ? is not in region 31 [?)",
		"region 31 [, 3132) cannot be split at 3132: split keys":       "region 31 [?) cannot be split at ?: split keys",
		`region 31 begins at the raw key "it's \"a\\x00\" key", which`: `region 31 begins at the raw key \"?\", which`,
		`start_key:"abc" end_key:"" region_epoch:<version:31 >`:        `start_key:\"?\" end_key:\"?\" region_epoch:<version:31 >`,
		"malformed lock record 4C31… (31 bytes): it is cut off":        "malformed lock record ?… (31 bytes): it is cut off",
	} {
		for _, format := range []string{"text", "json"} {
			c := Default()
			c.Format = format
			require.NotContains(t, logged(t, c, ShowData, text), "?")
			hidden := logged(t, c, HideData, text)
			require.Contains(t, hidden, want, format)
			require.Contains(t, hidden, "3132", "ids stay")
			require.Contains(t, logged(t, c, MarkData, text), "‹")
		}
	}
}

func TestKeysInFieldsAndInMessagesOfProtobufAreHidden(t *testing.T) {
	key := []byte("secret")
	for _, format := range []string{"text", "json"} {
		c := Default()
		c.Format = format
		var out bytes.Buffer
		l, err := newLogger(c, HideData.over(&out), new(Recent), nil)
		require.NoError(t, err)
		lock := &kvrpcpb.LockInfo{Key: key, PrimaryLock: key, Secondaries: [][]byte{key}, LockVersion: 4711}
		l.Info("it failed", zap.Stringer("at", userdata.Key(key)), zap.Error(errors.Errorf("it keeps the lock %v", lock)))
		require.NoError(t, l.Sync())
		require.Contains(t, out.String(), "4711")
		require.NotContains(t, out.String(), string(key))
		require.NotContains(t, out.String(), fmt.Sprintf("%X", key))
	}
}

func TestRedactionInTOML(t *testing.T) {
	for text, want := range map[string]Redaction{
		`true`: HideData, `false`: ShowData, `"on"`: HideData, `"off"`: ShowData, `"marker"`: MarkData,
	} {
		var c struct{ R Redaction }
		_, err := toml.Decode("R = "+text, &c)
		require.NoError(t, err)
		require.Equal(t, want, c.R)
	}
	var c struct{ R Redaction }
	_, err := toml.Decode(`R = "some"`, &c)
	require.ErrorContains(t, err, "redact-info-log is some; it must be off, on or marker")
}
