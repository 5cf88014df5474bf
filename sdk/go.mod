// This directory has no Go code of its own. The file keeps ./... out of node_modules, which has some.
module github.com/shoal-kv/shoal/sdk

go 1.27.0
