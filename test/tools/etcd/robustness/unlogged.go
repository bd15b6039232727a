package main

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/anishathalye/porcupine"
	"go.etcd.io/etcd/tests/v3/robustness/model"
	"go.etcd.io/etcd/tests/v3/robustness/report"
)

// dropUnloggedFailures removes failed writes that the log does not contain. etcd's validation does that only for a
// write that was sent once. Each retry that remains can double its search, and a starting member rejects many.
//
// This only makes the check stricter: the history must be valid without any effect of the removed writes.
func dropUnloggedFailures(reports []report.ClientReport, persisted []model.EtcdRequest) {
	unexplained := map[string]int{}
	for _, request := range persisted {
		unexplained[identify(request)]++
	}
	var failures []*porcupine.Operation
	for _, client := range reports {
		for i, operation := range client.KeyValue {
			switch write := identify(operation.Input.(model.EtcdRequest)); {
			case write == "":
			case operation.Output.(model.MaybeEtcdResponse).Error == "":
				unexplained[write]--
			default:
				failures = append(failures, &client.KeyValue[i])
			}
		}
	}

	// A failed write may take effect at any later time, so the earliest attempts can stand for any others.
	slices.SortFunc(failures, func(a, b *porcupine.Operation) int { return cmp.Compare(a.Call, b.Call) })
	for _, failure := range failures {
		write := identify(failure.Input.(model.EtcdRequest))
		if unexplained[write]--; unexplained[write] < 0 {
			failure.Input = nil
		}
	}
	for i, client := range reports {
		reports[i].KeyValue = slices.DeleteFunc(client.KeyValue, func(one porcupine.Operation) bool { return one.Input == nil })
	}
}

// identify returns the same text for equal writes, and "" for a request that changes no key.
func identify(request model.EtcdRequest) string {
	switch {
	case request.Type == model.LeaseRevoke:
		return fmt.Sprint(*request.LeaseRevoke)
	case request.Type == model.Txn && !request.IsRead():
		return fmt.Sprint(*request.Txn)
	}
	return ""
}
