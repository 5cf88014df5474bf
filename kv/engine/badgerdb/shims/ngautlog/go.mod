module github.com/ngaut/log

go 1.27.0
