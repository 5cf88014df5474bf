package spool

import (
	"context"
	"errors"
	"os"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/tikv/client-go/v2/txnkv"

	"github.com/shoal-kv/shoal/internal/files"
)

func TestASpoolWithoutItsDirectoryStops(t *testing.T) {
	dir := t.TempDir()
	s, err := Open(Options{Dir: dir, Connect: func(context.Context) (*txnkv.Client, error) { return nil, errors.New("down") }})
	require.NoError(t, err)
	defer s.Close()
	require.NoError(t, os.RemoveAll(dir))
	err = <-s.Fatal()
	require.ErrorIs(t, err, files.ErrGone)
	require.ErrorContains(t, err, dir)
}

func TestAURLIsNoDirectory(t *testing.T) {
	connect := func(context.Context) (*txnkv.Client, error) { return nil, errors.New("down") }
	_, err := Open(Options{Dir: "s3://bucket/x", Connect: connect})
	require.ErrorContains(t, err, "is a URL")
}
