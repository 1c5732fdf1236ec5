// Package version names this release of minictl.
package version

// Version is reported by `minictl version` and the API, and is the version of the Debian package.
const Version = "0.1.0"
