package api

import "github.com/shoal-kv/shoal/proto/access"

// Access has the grants of all certificates, and what happens to requests that no grant allows.
type Access struct {
	// Mode is empty while nothing is checked.
	Mode   access.Mode    `json:"mode"`
	Grants []access.Grant `json:"grants"`
	// Refused are the requests of the last hour that no grant allows.
	Refused []access.Refusal `json:"refused"`
	// Unconfirmed are the IDs of the stores that may still follow earlier grants.
	Unconfirmed []uint64 `json:"unconfirmed_stores,omitempty"`
}

// AccessMode is a request to change the mode.
type AccessMode struct {
	Mode access.Mode `json:"mode"`
}
