package spill

import (
	"bytes"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"os"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestTheSortIsStable(t *testing.T) {
	random, s := rand.New(rand.NewPCG(1, 2)), Sorter{Memory: 5000}
	defer s.Close()
	var want, got [][2]string
	for i := range 2000 {
		key, value := fmt.Sprint(random.IntN(300)), fmt.Sprint(i)[:min(i%5, len(fmt.Sprint(i)))]
		want = append(want, [2]string{key, value})
		require.NoError(t, s.Put([]byte(key), []byte(value)))
	}
	require.NoError(t, s.Flush())
	require.Greater(t, s.Len(), 10)
	for key := s.Min(); key != nil; key = s.Min() {
		value, err := s.Pop()
		require.NoError(t, err)
		got = append(got, [2]string{string(key), string(value)})
	}
	slices.SortStableFunc(want, func(a, b [2]string) int { return slices.Compare(a[:1], b[:1]) })
	require.Equal(t, want, got)
	require.Zero(t, used.Load())
}

func TestAFileRevealsNothing(t *testing.T) {
	dir, secret := t.TempDir(), []byte("a secret value")
	t.Setenv("TMPDIR", dir)
	f, err := Create()
	require.NoError(t, err)
	defer f.Close()
	_, err = f.Write(secret)
	require.NoError(t, err)
	names, err := os.ReadDir(dir)
	require.NoError(t, err)
	require.Empty(t, names)
	stored, err := io.ReadAll(io.NewSectionReader(f.file, 0, math.MaxInt64))
	require.NoError(t, err)
	require.False(t, bytes.Contains(stored, secret))
	read, err := io.ReadAll(f.Reader())
	require.NoError(t, err)
	require.Equal(t, secret, read)

	t.Setenv("TMPDIR", dir+"/missing")
	_, err = Create()
	require.ErrorContains(t, err, "TMPDIR names another directory")
}
