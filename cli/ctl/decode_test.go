package ctl

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/internal/form"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/tuple"
)

func TestDecode(t *testing.T) {
	const order = `"shown":"\\(\"order\",65)","escaped":"\\x02order\\x00\\x15A","hex":"026F72646572001541","base64":"Am9yZGVyABVB"`
	require.JSONEq(t, `{`+order+`,"stored":"026F726465720015FF4100000000000000F8"}`,
		ctl(t, "decode", "key", `("order", 65)`, "--read-as", "tuple", "-o", "json"))

	prefixed := append(keyspace.Prefix(keyspace.Txn, 7), tuple.Pack("order", 65)...)
	version := form.Hex.Show(keys.Version(keys.EncodeBytes(nil, prefixed), 463729183745146881))
	require.JSONEq(t, `{`+order+`,"stored":"`+version+`","keyspace_id":7,"timestamp":463729183745146881}`,
		ctl(t, "decode", "stored", version, "-o", "json"))
	require.Regexp(t, `key +│ rabbit `, ctl(t, "decode", "stored", "726162626974"), "text has no prefix of a keyspace")

	require.JSONEq(t, `{"timestamp":262144000000262143,"time":"2001-09-09T01:46:40Z","physical":1000000000000,"logical":262143}`,
		ctl(t, "decode", "timestamp", "2001-09-09T01:46:40Z", "-o", "json"))
	require.Contains(t, ctl(t, "decode", "timestamp", "262144000000000005"), "2001-09-09T01:46:40Z")
}

func TestADryRunOfSingleKeysIsRefused(t *testing.T) {
	_, err := runWith("", "kv", "del", "k", "--dry-run", "--pd", scheduler(t))
	require.ErrorContains(t, err, "--dry-run is for --prefix and --all")
}
