package registration

import "github.com/shoal-kv/shoal/internal/encryption"

// Encryption describes how a store or a scheduler encrypts what it writes to its disk.
type Encryption = encryption.Status

// Plaintext is the method that encrypts nothing.
const Plaintext = "plaintext"
