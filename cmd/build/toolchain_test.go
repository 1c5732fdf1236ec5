package main

import "testing"

func TestOldToolchainIsNoticed(t *testing.T) {
	goMod := []byte("module m\n\ngo 1.26.8\n\ntoolchain go1.26.12\n")
	for running, isOld := range map[string]bool{
		"go1.26.8": true, "go1.26.9 X:nodwarf5": true, "go1.26.9-X:nodwarf5": true,
		"go1.26.12": false, "go1.27rc1": false, "devel go1.28-0a1b2c": false,
	} {
		if err := checkToolchain(running, goMod); (err != nil) != isOld {
			t.Errorf("%s: %v", running, err)
		}
	}
}
