package config

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestDataDirectoryIsNoURL(t *testing.T) {
	c := Default()
	c.Storage.DataDir = "s3://bucket/x"
	require.ErrorContains(t, c.Validate(), "storage.data-dir: s3://… is a URL")
}
