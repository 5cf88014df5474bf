package main

// The container image has only this binary. Without the public authorities, a backup could not verify any
// public object store. They apply only on a system that has no root certificates, and never to the cluster's
// own connections.
import _ "golang.org/x/crypto/x509roots/fallback"
