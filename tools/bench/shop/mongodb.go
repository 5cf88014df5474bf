package main

import (
	"context"
	"errors"
	"strings"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"
)

// mongoShop writes to a majority of a replica set. It uses a transaction only for several documents.
type mongoShop struct {
	db *mongo.Database
	// members are the addresses of the replica set, of which the first one is its primary.
	members []string
}

func openMongoDB(_ context.Context, address string) (shop, error) {
	members := strings.Split(address, ",")
	client, err := mongo.Connect(options.Client().ApplyURI("mongodb://" + members[0] + "/?directConnection=true&w=majority"))
	if err != nil {
		return nil, err
	}
	return mongoShop{client.Database("shop"), members}, nil
}

func (s mongoShop) close() { _ = s.db.Client().Disconnect(context.Background()) } // all transactions have ended

func failure[T any](_ T, err error) error { return err }

// initiate forms the replica set, and waits for its primary.
func (s mongoShop) initiate(ctx context.Context) error {
	var members bson.A
	for i, host := range s.members {
		members = append(members, bson.M{"_id": i, "host": host, "priority": max(0, 1-i)})
	}
	admin := s.db.Client().Database("admin")
	err := admin.RunCommand(ctx, bson.M{"replSetInitiate": bson.M{"_id": "shop", "members": members}}).Err()
	var hello struct {
		Primary bool `bson:"isWritablePrimary"`
	}
	for err == nil && !hello.Primary {
		err = admin.RunCommand(ctx, bson.M{"hello": 1}).Decode(&hello)
	}
	return err
}

func (s mongoShop) fill(ctx context.Context) error {
	err := s.initiate(ctx)
	for _, table := range []string{"customers", "items"} {
		for first := int64(0); first < customers && err == nil; first += fillRows {
			var rows []bson.M
			for id := first; id < first+fillRows; id++ {
				rows = append(rows, bson.M{"_id": id, "amount": int64(initialAmount), "pad": random(padSize)})
			}
			_, err = s.db.Collection(table).InsertMany(ctx, rows)
		}
	}
	if err != nil {
		return err
	}
	for _, table := range []string{"orders", "lines", "events"} {
		err = errors.Join(err, s.db.CreateCollection(ctx, table))
	}
	unique := mongo.IndexModel{Keys: bson.M{"address": 1}, Options: options.Index().SetUnique(true)}
	return errors.Join(err, failure(s.db.Collection("users").Indexes().CreateOne(ctx, unique)))
}

func (s mongoShop) totals(ctx context.Context) (_ totals, failed error) {
	sum := func(table string, of any, before ...bson.M) int64 {
		var found []struct{ Sum int64 }
		pipeline := append(before, bson.M{"$group": bson.M{"_id": nil, "sum": bson.M{"$sum": of}}})
		cursor, err := s.db.Collection(table).Aggregate(ctx, pipeline)
		if err == nil {
			err = cursor.All(ctx, &found)
		}
		if failed = errors.Join(failed, err); len(found) == 0 {
			return 0
		}
		return found[0].Sum
	}
	t := totals{
		sum("customers", "$amount"), sum("items", "$amount"), sum("orders", 1), sum("lines", 1), sum("users", 1),
		sum("users", 1, bson.M{"$group": bson.M{"_id": "$address"}}),
	}
	return t, failed
}

func (s mongoShop) read(ctx context.Context, ids []int64) (int, error) {
	if len(ids) == 1 {
		return 1, s.db.Collection("customers").FindOne(ctx, bson.M{"_id": ids[0]}).Err()
	}
	var found []bson.Raw
	cursor, err := s.db.Collection("customers").Find(ctx, bson.M{"_id": bson.M{"$in": ids}})
	if err == nil {
		err = cursor.All(ctx, &found)
	}
	return len(found), err
}

func (s mongoShop) put(ctx context.Context, id int64, document []byte) error {
	upsert := options.Replace().SetUpsert(true)
	return failure(s.db.Collection("documents").ReplaceOne(ctx, bson.M{"_id": id}, bson.M{"body": document}, upsert))
}

func (s mongoShop) transact(ctx context.Context, do func(ctx context.Context) error) error {
	return s.db.Client().UseSession(ctx, func(ctx context.Context) error {
		return failure(mongo.SessionFromContext(ctx).WithTransaction(ctx, func(ctx context.Context) (any, error) {
			return nil, do(ctx)
		}))
	})
}

// add changes the amounts of some rows with one request.
func (s mongoShop) add(ctx context.Context, table string, by map[int64]int) error {
	var updates []mongo.WriteModel
	for id, n := range by {
		change := bson.M{"$inc": bson.M{"amount": n}}
		updates = append(updates, mongo.NewUpdateOneModel().SetFilter(bson.M{"_id": id}).SetUpdate(change))
	}
	return failure(s.db.Collection(table).BulkWrite(ctx, updates))
}

func (s mongoShop) transfer(ctx context.Context, from, to int64) error {
	return s.transact(ctx, func(ctx context.Context) error {
		return s.add(ctx, "customers", map[int64]int{from: -1, to: 1})
	})
}

func (s mongoShop) signUp(ctx context.Context, id int64, address string, row []byte) error {
	return failure(s.db.Collection("users").InsertOne(ctx, bson.M{"_id": id, "address": address, "body": row}))
}

func (s mongoShop) order(ctx context.Context, id, customer int64, items []int64) error {
	taken, lines := make(map[int64]int), make([]bson.M, len(items))
	for i, item := range items {
		taken[item], lines[i] = -1, bson.M{"_id": bson.D{{Key: "order", Value: id}, {Key: "line", Value: i}}, "item": item}
	}
	return s.transact(ctx, func(ctx context.Context) error {
		err := s.add(ctx, "customers", map[int64]int{customer: -len(items)})
		if err == nil {
			err = s.add(ctx, "items", taken)
		}
		if err == nil {
			_, err = s.db.Collection("lines").InsertMany(ctx, lines)
		}
		if err == nil {
			_, err = s.db.Collection("orders").InsertOne(ctx, bson.M{"_id": id, "customer": customer})
		}
		return err
	})
}

func (s mongoShop) insert(ctx context.Context, ids []int64, rows [][]byte) error {
	events := make([]bson.M, len(ids))
	for i, id := range ids {
		events[i] = bson.M{"_id": id, "body": rows[i]}
	}
	return s.transact(ctx, func(ctx context.Context) error {
		return failure(s.db.Collection("events").InsertMany(ctx, events))
	})
}
