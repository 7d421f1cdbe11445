# The cache libraries of Rails, Django, Laravel, Keyv and Symfony under the action "delete", and
# the two stores of contrib/.  Their programs are in test/t/libraries.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use IPC::Run;
use MlcKeys;
use Test::More;

my $port = MlcRedis::free_port();
my $url = "redis://127.0.0.1:$port/1";
my $t = MlcKeys->new('libraries', redis => [ '--port', $port, '--bind', '127.0.0.1' ], url => $url,
	server => "namespace 'shop'", conf => "mlcache.delete_delays = ''");
my @names = ('New York', '/docs/a:b', "caf\xc3\xa9 100%", 'plain');
my $laravel = 'laravel_database_laravel_cache:';

local @ENV{qw(PGHOST PGPORT PGDATABASE REDIS_URL LC_ALL)} =
  ($t->node->host, $t->node->port, 'postgres', $url, 'C.UTF-8');

# Returns what a program prints, and what it logs.
sub run
{
	my ($interpreter, $file, @arguments) = @_;
	my ($out, $err);

	IPC::Run::run([ $interpreter, "$FindBin::RealBin/libraries/$file", @arguments ], '>', \$out, '2>', \$err)
	  or die "$file: $out $err";
	return ($out, $err);
}

$t->redis->command('SELECT', 1);
$t->sql(<<"SQL");
CREATE EXTENSION citext;
CREATE TABLE users (id int PRIMARY KEY, mail citext);
CREATE TABLE page (name text PRIMARY KEY, body text);
INSERT INTO page SELECT unnest('{@{[ join ',', @names ]}}'::text[]), 'replica';
SQL

for my $library ([ 'shop:', 'ruby', 'rails.rb' ], [ $laravel, 'php', 'laravel.php' ],
	[ ':1:', $ENV{MLC_PYTHON} // '/usr/bin/python3', 'with_django.py' ], [ '', 'node', 'with_keyv.js' ])
{
	my ($prefix, @program) = @$library;
	my $fetch = sub { (run(@program, shift, qw(user_session_9f user_1 user_2), map { "page/$_" } @names))[0] };

	$t->sql('INSERT INTO users VALUES (1), (2)');
	$t->redis->command('RPUSH', "${prefix}user_mail_queue", 'job');
	$fetch->('a');
	$t->apply("SET mlcache.confirm_template = '${prefix}page/{name}';"
		  . " SELECT mlcache.attach('users', '${prefix}user_{id}', action => 'delete'),"
		  . " mlcache.attach('page', '${prefix}page/{name}', action => 'delete')");
	is($fetch->('b'), "a b b b b b b\n", "$program[1]: attach leaves the login");
	is($t->sql("SELECT count(*) FROM mlcache.audit('page')"), 0, '...the audit has no finding');
	$t->apply('UPDATE users SET id = id WHERE id = 1; UPDATE page SET body = body');
	is($fetch->('c'), "a c b c c c c\n", '...a commit deletes the keys of its rows');
	$t->apply("TRUNCATE users; SELECT mlcache.detach('users')");
	is($fetch->('d'), "a d d c c c c\n", '...TRUNCATE and detach leave the login');
	is($t->redis->command('LLEN', "${prefix}user_mail_queue"), 1, '...and the queue');
}

# Symfony allows neither a slash nor a colon in a key, so it has no pages.
my $symfony = sub { (run('php', 'symfony.php', shift, qw(user_session_9f user_1 user_2)))[0] };

$symfony->('a');
$t->apply("SELECT mlcache.attach('users', 'pool:user_{id}', action => 'delete')");
is($symfony->('b'), "a b b\n", 'symfony.php: attach leaves the login');
$t->apply('INSERT INTO users VALUES (1)');
is($symfony->('c'), "a c b\n", '...a commit deletes the keys of its rows');
$t->apply("TRUNCATE users; SELECT mlcache.detach('users')");
is($symfony->('d'), "a d d\n", '...TRUNCATE and detach leave the login');

# The applications read from a replica that stays behind.
my $replica = $t->new_standby('replica', "recovery_min_apply_delay = '1h'");

local $ENV{REPLICA_PORT} = $replica->port;
for my $store ([ 'shop:', 'ruby', 'rails_store.rb' ], [ $laravel, 'php', 'laravel_store.php' ])
{
	my ($prefix, @program) = @$store;

	$t->apply("SELECT mlcache.attach('page', '${prefix}exact/{name}'), mlcache.attach('users', '${prefix}mail/{mail}')");
	my ($out, $log) = run(@program, @names);

	is($out, "race: old new\nhit: new new\n" x @names . <<'TEXT', "$program[1]: no load leaves an old value");
write: false false
transaction: own false
after an error: loaded true
delete: true false
after SQL: loaded true
overdue: loaded true
citext: loaded false
other: written
batch: written loaded
events: false true
compressed, with a ttl: true true
increment: false 1
wrong namespace: loaded
TEXT
	like($log, qr/cannot increment .*namespace shpo is unarmed/s, '...what it cannot do is logged');
	like($log, qr{has not cached \S*mail/Ann: .*citext}, '...a refusal is logged');
	like($t->messages("SELECT mlcache.audit('page')"), qr/1 cached keys compared: 1 not comparable/, '...the audit has no finding');
	is($t->sql("SELECT mlcache.get('${prefix}exact/plain')::json ->> 'body' FROM generate_series(1, 2)"),
		"new\nnew", '...and SQL gets the row');
}

$replica->stop;
$t->stop;

done_testing();
