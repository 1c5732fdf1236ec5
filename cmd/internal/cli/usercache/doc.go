// Package usercache finds the client's directory in the user's cache. The client trusts what it finds there, so nobody else may be
// able to write to it.
package usercache
