//go:build e2e

package operating

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/test/testkit/process"
)

// One of three schedulers loses its disk, and is replaced as described in the guide, while the others serve.
// The clients see no error, and each timestamp is above all earlier ones.
func TestASchedulerLosesItsDisk(t *testing.T) {
	c := process.StartGroup(t, process.Binary(t), 3, 3)
	l := newLoad(t, transactions(t, c))
	l.start(100)
	l.getsOn(100)
	lost, name := c.Schedulers[1], "scheduler-2"
	lost.Kill()
	require.NoError(t, os.RemoveAll(filepath.Join(c.Dir, name)))

	// If it is started as before, it must not take part in the group, because it has lost its state. The error
	// says what to do.
	lost.Start()
	require.Error(t, lost.Wait())
	removal := regexp.MustCompile("`shoal (ctl --pd [0-9.:]+ member delete name " + name + ")`").
		FindStringSubmatch(lost.Output())
	require.NotNil(t, removal, lost.Output())
	require.Contains(t, c.Run(strings.Fields(removal[1])...), "removed, pd: "+name)

	lost.Start()
	require.Error(t, lost.Wait())
	require.Contains(t, lost.Output(), "the group runs already, without "+name)
	group := slices.Index(lost.Args, "--initial-cluster")
	lost.Args[group], lost.Args[group+1] = "--join", "http://"+strings.Split(c.PD(), ",")[0]
	lost.Start()
	require.Eventually(t, c.AllSchedulersUp, patience, poll, "there are three again")
	l.getsOn(100)

	// It is a full member: the group continues without one of the others.
	c.Schedulers[0].Stop()
	l.getsOn(100)
	l.end(calm)
}
