package encryption_test

import (
	"bytes"
	"context"
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/internal/encryption"
	"github.com/shoal-kv/shoal/test/testkit/testkeys"
)

func unlock(t *testing.T, c encryption.Config, saved []byte) (*encryption.Keys, error) {
	return encryption.NewPolicy(c).Unlock(t.Context(), saved, "KEYS", func([]byte) error { return syscall.ENOSPC })
}

// The test follows the construction of the manual with the standard library alone. It fails if a change makes
// the data of a release unreadable.
func TestTheConstructionIsThatOfTheManual(t *testing.T) {
	var vault testkeys.Vault
	keys := vault.Start(t, "a", "")
	derive := func(secret, salt []byte, use string) cipher.Block {
		key, err := hkdf.Key(sha256.New, secret, salt, "shoal "+use, len(secret))
		require.NoError(t, err)
		block, err := aes.NewCipher(key)
		require.NoError(t, err)
		return block
	}
	open := func(block cipher.Block, sealed, purpose []byte) []byte {
		gcm, err := cipher.NewGCM(block)
		require.NoError(t, err)
		text, err := gcm.Open(nil, sealed[:12], sealed[12:], purpose)
		require.NoError(t, err)
		return text
	}
	var envelope struct{ Sealed []byte }
	var ring struct{ Keys []struct{ Secret []byte } }
	master := sha256.Sum256([]byte("a"))
	require.NoError(t, json.Unmarshal(vault.Saved, &envelope))
	require.NoError(t, json.Unmarshal(open(derive(master[:], nil, "data keys"), envelope.Sealed, nil), &ring))
	dataKey := ring.Keys[0].Secret
	require.Len(t, dataKey, 32)

	sealed := keys.Seal([]byte("text"), "purpose")
	require.Len(t, sealed, len("text")+72)
	require.Equal(t, "text", string(open(derive(dataKey, sealed[12:44], "record"), sealed[44:], []byte("purpose"))))

	stream, want := keys.NewStream(), make([]byte, 300)
	cipher.NewCTR(derive(dataKey, stream.Label()[8:], "stream"), make([]byte, 16)).XORKeyStream(want, want)
	for at := range 100 {
		got := make([]byte, 1+2*at)
		stream.XOR(got, got, int64(at))
		require.Equal(t, want[at:][:len(got)], got)
	}
	require.NotEqual(t, stream.Label(), keys.NewStream().Label())
}

func TestAChangedRecordDoesNotOpen(t *testing.T) {
	keys := new(testkeys.Vault).Start(t, "a", "")
	sealed := keys.Seal([]byte("text"), "rows")
	_, err := keys.Open(sealed, "notes")
	require.ErrorIs(t, err, encryption.ErrForged)
	for at := 4; at < len(sealed); at++ {
		changed := bytes.Clone(sealed)
		changed[at] ^= 1
		_, err := keys.Open(changed, "rows")
		require.Error(t, err, "byte %d", at)
	}
	var none *encryption.Keys
	_, err = none.Open(sealed, "rows")
	require.ErrorAs(t, err, new(*encryption.UnknownKeyError))
	require.Equal(t, "text", string(none.Seal([]byte("text"), "rows")))
}

func TestRotation(t *testing.T) {
	var vault testkeys.Vault
	keys := vault.Start(t, "a", "")
	first, sealed := keys.Current(), keys.Seal([]byte("old"), "")
	keys = vault.Start(t, "a", "")
	require.Equal(t, first, keys.Current(), "a start does not rotate")
	const week = 7 * 24 * time.Hour
	for _, c := range []struct {
		after   time.Duration
		rotates bool
	}{{week - time.Hour, false}, {week + time.Hour, true}, {week + 2*time.Hour, false}} {
		changed, err := keys.Update(time.Now().Add(c.after))
		require.NoError(t, err)
		require.Equal(t, c.rotates, changed, c.after)
	}
	_, stale := keys.Classify(first)
	require.False(t, stale, "only new data gets the new key")

	full, err := unlock(t, testkeys.Config(t, "a", ""), vault.Saved)
	require.NoError(t, err)
	_, err = full.Update(time.Now().Add(3 * week))
	require.ErrorIs(t, err, syscall.ENOSPC)
	require.Equal(t, keys.Current(), full.Current(), "a key that is not saved is not used")

	vault.Start(t, "b", "a")
	keys = vault.Start(t, "b", "")
	class, stale := keys.Classify(first)
	require.Equal(t, encryption.Retired, class)
	require.True(t, stale)
	_, stale = keys.Classify(keys.Current())
	require.False(t, stale)

	keys = vault.Start(t, "", "b") // off
	require.Zero(t, keys.Current())
	text, err := keys.Open(sealed, "")
	require.NoError(t, err)
	require.Equal(t, "old", string(text))
}

func TestAWrongKeyIsNamed(t *testing.T) {
	var vault testkeys.Vault
	right := vault.Start(t, "a", "").Describe().MasterKey
	wrong := new(testkeys.Vault).Start(t, "b", "").Describe().MasterKey
	_, err := unlock(t, testkeys.Config(t, "b", ""), vault.Saved)
	require.ErrorAs(t, err, new(*encryption.LockedError))
	require.ErrorContains(t, err, "KEYS needs the master key with the fingerprint "+right+
		": security.encryption.master-key has the fingerprint "+wrong+"; security.encryption.previous-master-key is not set")
	_, err = unlock(t, encryption.Config{}, vault.Saved)
	require.ErrorContains(t, err, "security.encryption.master-key is not set")

	for _, damaged := range [][]byte{{}, vault.Saved[:50], bytes.Replace(vault.Saved, []byte(`d":"`), []byte(`d":"AAAA`), 1)} {
		_, err = unlock(t, testkeys.Config(t, "a", ""), damaged)
		require.ErrorContains(t, err, "KEYS has the data keys, and is damaged")
	}
}

func TestKeysFromCommands(t *testing.T) {
	var vault testkeys.Vault
	vault.Start(t, "a", "")
	secret := sha256.Sum256([]byte("a"))
	digits := hex.EncodeToString(secret[:])
	with := func(ctx context.Context, command ...string) error {
		c := encryption.Config{Method: "aes256-ctr", MasterKey: encryption.KeySource{Type: "command", Command: command}}
		_, err := encryption.NewPolicy(c).Unlock(ctx, vault.Saved, "KEYS", nil)
		if err != nil {
			require.NotContains(t, err.Error(), digits[:16])
		}
		return err
	}
	require.NoError(t, with(t.Context(), "echo", digits))
	require.ErrorContains(t, with(t.Context(), "echo", digits[1:]), "the output of echo must be 64 hexadecimal digits")
	require.ErrorContains(t, with(t.Context(), "sh", "-c", "echo denied "+digits+" >&2; exit 3"), `exit status 3: "denied ?"`)
	soon, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
	defer cancel()
	require.ErrorIs(t, with(soon, "sleep", "600"), context.DeadlineExceeded)
}

func TestValidate(t *testing.T) {
	dir := t.TempDir()
	inside, link := filepath.Join(dir, "master.key"), filepath.Join(t.TempDir(), "link")
	require.NoError(t, os.WriteFile(inside, nil, 0o600))
	require.NoError(t, os.Symlink(inside, link))
	for want, change := range map[string]func(*encryption.Config){
		"":                               func(c *encryption.Config) { c.RotationPeriod = "1d12h" },
		`method is "sm4-ctr"`:            func(c *encryption.Config) { c.Method = "sm4-ctr" },
		`period is "5s"`:                 func(c *encryption.Config) { c.RotationPeriod = "5s" },
		`period is "d"`:                  func(c *encryption.Config) { c.RotationPeriod = "d" },
		`command = ["vault"`:             func(c *encryption.Config) { c.MasterKey.Type = "kms" },
		`type is "plaintext"`:            func(c *encryption.Config) { c.MasterKey.Type = "" },
		"outside the data directory":     func(c *encryption.Config) { c.MasterKey.Path = link },
		"previous-master-key.command is": func(c *encryption.Config) { c.PreviousMasterKey.Type = "command" },
	} {
		c := testkeys.Config(t, "a", "")
		if change(&c); want == "" {
			require.NoError(t, c.Validate(dir))
		} else {
			require.ErrorContains(t, c.Validate(dir), want)
		}
	}
}

func FuzzOpen(f *testing.F) {
	var vault testkeys.Vault
	keys, config := vault.Start(f, "a", ""), testkeys.Config(f, "a", "")
	f.Add(keys.Seal([]byte("text"), ""))
	f.Add(vault.Saved)
	f.Fuzz(func(t *testing.T, b []byte) {
		if text, err := keys.Open(b, ""); err == nil && encryption.SealedKey(b) != 0 {
			require.Equal(t, "text", string(text))
		}
		if _, err := unlock(t, config, append([]byte{}, b...)); err != nil {
			require.True(t, strings.Contains(err.Error(), "KEYS"))
		}
	})
}

func TestShownSettingsHaveNoArguments(t *testing.T) {
	source := encryption.KeySource{Type: "command", Command: []string{"curl", "-H", "X-Token: secret"}}
	c := encryption.Config{MasterKey: source, PreviousMasterKey: source}
	shown := c.Shown()
	require.Equal(t, []string{"curl", "?"}, shown.MasterKey.Command)
	require.Equal(t, []string{"curl", "?"}, shown.PreviousMasterKey.Command)
	require.Equal(t, []string{"curl", "-H", "X-Token: secret"}, c.MasterKey.Command)
}
