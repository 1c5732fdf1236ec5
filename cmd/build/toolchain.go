package main

import (
	"fmt"
	goversion "go/version"
	"strings"

	"golang.org/x/mod/modfile"
)

// checkToolchain returns an error if a Go, named as by runtime.Version, is older than the toolchain of a go.mod. The standard library
// is part of the program, so such a build lacks its security fixes.
func checkToolchain(running string, goMod []byte) error {
	file, err := modfile.Parse("go.mod", goMod, nil)
	if err != nil || file.Toolchain == nil {
		return err
	}

	running, _, _ = strings.Cut(running, " ") // experiments may follow the number
	if !goversion.IsValid(running) || goversion.Compare(running, file.Toolchain.Name) >= 0 {
		return nil
	}
	return fmt.Errorf("%s lacks the security fixes of %s, which go.mod asks for: set GOTOOLCHAIN=auto, or install it from https://go.dev/dl/",
		running, file.Toolchain.Name)
}
