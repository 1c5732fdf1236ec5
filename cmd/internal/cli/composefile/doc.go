// Package composefile reads a compose project and says what it means in a cluster. It talks to no daemon.
package composefile
