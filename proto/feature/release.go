package feature

// Release is a named version of Shoal.
type Release struct {
	Name string
	// Commit identifies the release's source, because a clone may have no tags. It is empty for Version: a
	// commit cannot contain its own hash.
	Commit string
	// Level is the latest level that the release knows.
	Level uint32
}

// Version is the name of the release that this tree is, or will become. It is unrelated to the version of
// TiKV's protocol, from which clients derive what a store supports.
const Version = "0.8.0"

// Releases lists all releases, the oldest first and Version last. test/compat/README.md explains how to add
// one.
func Releases() []Release {
	return []Release{
		{"0.1.0", "c630795b583b255edbe8feb6e08c31bb5b6adc6c", 0},
		{"0.2.0", "a9ea5de9fba2731160917b1d57afe47f4323adab", 3},
		{"0.3.0", "ec1f76734b6184dd476cd4d4551e22c27fec6735", 6},
		{"0.4.0", "8843c4a6630015239bbba0152bf1ac64d8d46f42", 7},
		{"0.5.0", "a30b23f98bfb83b4fe0eec63c696ab4fc6f54a47", 8},
		{"0.6.0", "0be8305a07aa64d553765746aa97d9097979342c", 8},
		{"0.7.0", "c6f6f110399a4dcf3b973f9ed8c55bb751cdfd46", 9},
		{Version, "", Latest},
	}
}
