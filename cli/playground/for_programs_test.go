package playground

import (
	"encoding/json"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/test/testkit/capture"
)

func TestAProgramGetsAddressesOnFreePorts(t *testing.T) {
	dir, answer := filepath.Join(t.TempDir(), "cluster"), &capture.Buffer{}
	free := func(o *Options) { o.Stores, o.DataDir, o.FreePorts, o.PortOffset, o.answer = 1, dir, true, 0, answer }
	r := start(t, "", inside(free))
	require.Eventually(t, func() bool { return strings.HasSuffix(answer.String(), "\n") }, time.Minute, 5*time.Millisecond)
	var a shownAddresses
	require.NoError(t, json.Unmarshal([]byte(answer.String()), &a))
	require.Equal(t, []string{r.waitFor(`(?m)^ready: (\S+)$`)[1]}, a.PD)
	require.NotRegexp(t, `:(2379|8379|20160|20180)\b`, r.out.String())
	require.Contains(t, get(t, a.HTTP+"/v1/scan"), "rows")
	require.Equal(t, dir, a.Dir)

	stopAtEnd(strings.NewReader("ignored"), r.signals)
	require.NoError(t, <-r.outcome)
	http.DefaultTransport.(*http.Transport).CloseIdleConnections()
	require.ErrorContains(t, Run(options(free), os.Stderr, nil), "--free-ports is for a new cluster")
}
