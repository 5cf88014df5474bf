package config

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// The log and /config show the program that prints a master key, and none of its arguments.
func TestArgumentsOfKeyCommandsAreHidden(t *testing.T) {
	c := Default()
	require.NoError(t, c.Decode(`[security.encryption]
master-key.command = ["fetch", "--token", "secret"]
previous-master-key.command = ["echo", "secret"]`))
	shown, err := Differences(c, Default())
	require.NoError(t, err)
	require.Equal(t, "security.encryption.master-key.command=[fetch ? ?] "+
		"security.encryption.previous-master-key.command=[echo ?]", shown)
	require.Equal(t, []string{"fetch", "--token", "secret"}, c.Security.Encryption.MasterKey.Command)
}

// Stores and schedulers may share their table of encryption.
func TestSchedulersIgnoreTheFileDictionary(t *testing.T) {
	without, err := Decode("[security.encryption]\nenable-file-dictionary-log = true", Default(), OnlyPD)
	require.NoError(t, err)
	require.Equal(t, []string{"security.encryption.enable-file-dictionary-log"}, without)
}
