module holdfast.dev/test/stand-in

go 1.26.0
