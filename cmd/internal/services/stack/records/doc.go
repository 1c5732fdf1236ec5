// Package records reads and writes what the cluster's store has of a stack: its history of releases, its journal, policy and
// variables, and whose turn it is to change it. Package stack defines the terms.
package records
