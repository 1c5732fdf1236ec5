// Package checks finds the reasons to refuse a stack's plan, or to have the user confirm it. It reads only its arguments. Package stack
// defines the terms.
//
//	data*.go       a service would lose access to its data
//	hazards.go     a change looks like an accident
package checks
