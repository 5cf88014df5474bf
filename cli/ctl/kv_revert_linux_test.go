//go:build e2e

package ctl

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

func TestRevertAsksOnATerminal(t *testing.T) {
	keyboard, err := os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0)
	require.NoError(t, err)
	defer keyboard.Close()
	require.NoError(t, unix.IoctlSetPointerInt(int(keyboard.Fd()), unix.TIOCSPTLCK, 0))
	number, err := unix.IoctlGetUint32(int(keyboard.Fd()), unix.TIOCGPTN)
	require.NoError(t, err)
	device, err := os.OpenFile(fmt.Sprint("/dev/pts/", number), os.O_RDWR|unix.O_NOCTTY, 0)
	require.NoError(t, err)
	defer device.Close()

	newCluster(t)
	ctl(t, "kv", "put", "k", "new", "--txn")
	for _, typed := range []string{"\r", "no\r", "y\x03", "y\r"} {
		require.Len(t, scanned(t), 1)
		screen, output := io.Pipe()
		go func() { // it ends with the pipe
			_, _ = bufio.NewReader(screen).ReadString('?')
			_, _ = keyboard.WriteString(typed)
			_, _ = io.Copy(io.Discard, screen)
		}()
		cmd := treeWithShell()
		cmd.SetIn(device)
		cmd.SetOut(io.Discard)
		cmd.SetErr(output)
		cmd.SetArgs([]string{"kv", "revert", "--prefix", "k", "--to", "1h"})
		require.Equal(t, typed == "y\r", cmd.Execute() == nil, "%q", typed)
		require.NoError(t, output.Close())
	}
	require.Empty(t, scanned(t))
}
