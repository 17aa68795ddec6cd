// Node's etcd3 uses keys, transactions, a watch, a lease, a lock and an election.
const assert = require('node:assert/strict');
const { once } = require('node:events');
const { Etcd3, EtcdLeaseInvalidError, EtcdLockFailedError } = require('etcd3');

async function tour(client) {
  await client.put('a/1').value('1');
  const swap = () => client.if('a/1', 'Value', '==', '1').then(client.put('a/1').value('2')).commit();
  assert.deepEqual([(await swap()).succeeded, (await swap()).succeeded], [true, false]);
  await client.stm().transact(async (it) => it.put('a/2').value((await it.get('a/1').number()) + 1));
  assert.deepEqual(await client.getAll().prefix('a/'), { 'a/1': '2', 'a/2': '3' });

  const watcher = await client.watch().prefix('b/').withPreviousKV().create();
  const deleted = once(watcher, 'delete');
  const lease = client.lease(60);
  await lease.put('b/1').value('brief');
  assert.equal((await lease.keepaliveOnce()).TTL, '60');
  await lease.revoke();
  assert.equal((await deleted)[1].value.toString(), 'brief');
  await watcher.cancel();
  await assert.rejects(client.put('c').lease('9').exec(), EtcdLeaseInvalidError);

  await client.lock('l').do(() => assert.rejects(client.lock('l').acquire(), EtcdLockFailedError));
  const first = await client.election('e').campaign('first').wait();
  const second = client.election('e').campaign('second').wait();
  await first.resign();
  await second;
  assert.equal(await client.election('e').leader(), 'second');
}

tour(new Etcd3({ hosts: process.argv[2] })).then(() => process.exit(0));
