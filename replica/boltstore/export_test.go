package boltstore

// Verify is the part of Open that checks a file. Unlike Open, it waits for no sync.
var Verify = verify
