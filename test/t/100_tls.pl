# TLS: every connection verifies whom it talks to, and a password can be rotated.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use IO::Socket::INET;
use MlcRedis;
use MlcTest;
use PostgreSQL::Test::Utils;
use Test::More;
use Time::HiRes qw(time);

my $wrapper = 'FOREIGN DATA WRAPPER mlcache OPTIONS';

# ---------- certificates ----------

my $dir = PostgreSQL::Test::Utils::tempdir_short();

sub openssl
{
	my $out = '';

	IPC::Run::run([ 'openssl', @_ ], '>', \$out, '2>', \$out) or die "openssl @_: $out";
}

sub make_authority
{
	my ($name) = @_;

	openssl(qw(req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -days 2 -subj),
		"/CN=$name", '-keyout', "$dir/$name.key", '-out', "$dir/$name.crt");
}

# name.crt and name.key, for the names and addresses in alt, signed by an authority.
sub make_certificate
{
	my ($name, $authority, $alt, $days) = @_;

	append_to_file("$dir/$name.ext", "subjectAltName=$alt\n");
	openssl(qw(req -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -subj),
		"/CN=$name", '-keyout', "$dir/$name.key", '-out', "$dir/$name.csr");
	openssl(qw(x509 -req -days), $days // 2, '-in', "$dir/$name.csr", '-CA', "$dir/$authority.crt", '-CAkey',
		"$dir/$authority.key", '-CAcreateserial', '-extfile', "$dir/$name.ext",
		'-out', "$dir/$name.crt");
}

make_authority($_) for qw(authority stranger);
make_certificate('redis', 'authority', 'IP:127.0.0.1,DNS:redis.test');
make_certificate('mlcache', 'authority', 'DNS:mlcache');

sub tls_redis
{
	my ($port, $clients) = @_;

	return ('--tls-port', $port, '--tls-cert-file', "$dir/redis.crt", '--tls-key-file',
		"$dir/redis.key", '--tls-ca-cert-file', "$dir/authority.crt", '--tls-auth-clients', $clients);
}

# ---------- everything through TLS, under load ----------

my $port = MlcRedis::free_port();
my $t = MlcTest->new('tls', cold => 500, redis => [ tls_redis($port, 'no') ],
	url => "rediss://127.0.0.1:$port", server => "tls_ca_file '$dir/authority.crt'");

$t->sql(<<'SQL');
CREATE TABLE s (id int PRIMARY KEY, n int);
INSERT INTO s VALUES (1, 1), (2, 2);
SELECT mlcache.attach('s', key => 's:{id}', consistency => 'strong', servers => '{redis}');
SQL
$t->wait_armed;
$t->start_load;
$t->let_write(1000);
$t->redis->kill9;
$t->redis->start;
$t->let_write(1000);
$t->finish_load('TLS', purged => 1);
$t->sql("INSERT INTO i VALUES (-1, 0, 0)");
is($t->sql("SELECT mlcache.get('s:1')::json->>'n'; SELECT source FROM mlcache.last_read()"),
	"1\nload", 'a reader fills');
is($t->sql("UPDATE s SET n = 3 WHERE id = 1; SELECT mlcache.get('s:1')::json->>'n'"),
	'3', 'a strong writer');
is($t->sql("SELECT mlcache.lock_acquire('a') IS NOT NULL; SELECT mlcache.lock_release('a')"),
	"t\n", 'a lock');
# the relay, and whoever else is connected just now; none of them on a plain port
my @clients = $t->redis->command('CLIENT', 'LIST') =~ /\baddr=127\.0\.0\.1:/g;
cmp_ok(scalar @clients, '>=', 1, 'the relay is connected through TLS');


$t->sql("SELECT mlcache.set('large', repeat(md5('x'), 500000))");
$t->wait_applied;
is($t->sql("SELECT mlcache.get('large') = repeat(md5('x'), 500000)"), 't', 'a value of many records and full sockets');

# ---------- a password is rotated ----------

sub relay_connection { return $t->redis->command('CLIENT', 'LIST') =~ /^id=(\d+) .*name=mlcache:relay.* user=(\w+)/m ? "$1 $2" : '' }
sub strong_write { return $t->sql("UPDATE s SET n = $_[0] WHERE id = 1; SELECT mlcache.get('s:1')::json->>'n'") }

$t->redis->command('ACL', 'SETUSER', $_, 'on', ">$_-token", '~*', '&*', '+@all') for qw(first second);

my ($connection) = split ' ', relay_connection();

$t->sql("SELECT mlcache.get('s:2')");
$t->sql("CREATE USER MAPPING FOR PUBLIC SERVER redis OPTIONS (username 'first', password 'first-token')");
$t->is_soon(\&relay_connection, "$connection first", 'the relay logs in over the connection that it has');

my $writer = $t->node->background_psql('postgres');

$writer->query_safe('UPDATE s SET n = 6 WHERE id = 1');
$writer->query_safe('BEGIN; UPDATE s SET n = 5 WHERE id = 1');
$t->sql("ALTER USER MAPPING FOR PUBLIC SERVER redis OPTIONS (SET username 'second', SET password 'second-token')");
$t->is_soon(\&relay_connection, "$connection second", 'and again');
$t->redis->command('ACL', 'DELUSER', 'first');
$writer->query_safe('COMMIT');
$writer->quit;
is($t->sql('SELECT n FROM s WHERE id = 1'), 5, 'a transaction from before commits with the new password');
is(strong_write(4), 4, 'strong commits go on');
is($t->sql("SELECT mlcache.get('s:2') IS NULL; SELECT source FROM mlcache.last_read()"), "f\nL1", 'L1 has kept its lines');
$t->redis->command('CLIENT', 'KILL', 'ID', $connection);
$t->ok_soon(sub { relay_connection() =~ /^(?!$connection )\d+ second/ }, 'its next connection has the new password');
$t->wait_armed;

my $position = $t->log_position;

$t->sql("ALTER USER MAPPING FOR PUBLIC SERVER redis OPTIONS (SET password 'wrong-token')");
$t->ok_soon(sub { $t->stat('last_error') =~ /WRONGPASS/ }, 'a wrong one is reported');
is($t->count_log(qr/mlcache:.*wrong-token|DETAIL.*wrong-token/, $position), 0, 'and not logged');
$t->sql('DROP USER MAPPING FOR PUBLIC SERVER redis');
$t->wait_armed;

# ---------- whom we trust ----------

# What check_setup() says of a server with these options.
sub try
{
	my ($options, $url) = @_;

	$url //= "rediss://127.0.0.1:$port";
	$t->sql("DROP SERVER IF EXISTS z CASCADE; CREATE SERVER z $wrapper (url '$url'"
		  . ($options ? ", $options" : '') . ')');
	return $t->sql("SELECT detail FROM mlcache.check_setup() WHERE item = 'server z'");
}
sub fix { return $t->sql("SELECT fix FROM mlcache.check_setup() WHERE item = 'server z'") }
my $good = 'It answers, and runs the function library.';

is(try("tls_ca_file '$dir/authority.crt'"), $good, 'the right authority');
like(try("tls_ca_file '$dir/stranger.crt'"), qr/certificate refused/, 'a wrong one is refused');
like(try(''), qr/certificate refused/, 'the system does not know it');
like(fix(), qr/tls_ca_file/, 'the fix names the option');
like(try("tls_ca_file '$dir/authority.crt'", "rediss://localhost:$port"),
	qr/certificate refused: hostname mismatch/i, 'a wrong name is refused');
like(try("tls_ca_file '$dir/authority.crt', tls_server_name 'other.test'"),
	qr/certificate refused: hostname mismatch/i, 'another name asked for is refused');
is(try("tls_ca_file '$dir/authority.crt', tls_server_name 'redis.test'", "rediss://localhost:$port"),
	$good, 'the name asked for');
is(try("tls_ca_file '$dir/stranger.crt', tls_verify 'off'"), $good, 'not verified when told so');
like(try("tls_ca_file '$dir/nothing.crt'"),
	qr/could not read certificates from ".*nothing.crt": No such file/, 'a file that is not there');
like(fix(), qr/PEM file that .* can read/, 'the fix is about the file');

# what has been trusted is not for ever
$t->sql("ALTER SERVER redis OPTIONS (SET tls_ca_file '$dir/stranger.crt')");
$t->wait_for('the relay to notice', sub { $t->stat('last_error') =~ /certificate refused/ });
# a row that the load has not deleted
my $read = "SELECT mlcache.get('i:-1') IS NOT NULL; SELECT source FROM mlcache.last_read()";
# the relay shuts L1 right after it has noticed
$t->wait_for('a reader to read the row', sub { $t->sql($read) eq "t\nrow" });
is($t->sql($read), "t\nrow", 'and so do others');
my (undef, undef, $err) = $t->node->psql('postgres',
	"\\set VERBOSITY verbose\nUPDATE s SET n = 4 WHERE id = 2");
like($err, qr/ERROR:  08\w{3}:.*certificate refused/s, 'a strong commit fails');
$t->sql("ALTER SERVER redis OPTIONS (SET tls_ca_file '$dir/authority.crt')");
$t->wait_armed;

# ---------- who we are ----------

my $strict = MlcRedis->new('strict');
my $strict_port = MlcRedis::free_port();

$strict->start(tls_redis($strict_port, 'yes'));
# it hangs up once it has told us why; its reset can overtake that
like(try("tls_ca_file '$dir/authority.crt'", "rediss://127.0.0.1:$strict_port"),
	qr/certificate required|handshake failure|reset by peer/, 'without a certificate we are refused');
like(fix(), qr/tls_cert_file/, 'the fix names the option');
$strict->command('CONFIG', 'SET', 'tls-protocols', 'TLSv1.2');
like(try("tls_verify 'off'", "rediss://127.0.0.1:$strict_port"), qr/TLS handshake failed/,
	'a certificate that is not verified is not blamed');
like(fix(), qr/tls_cert_file/, 'and the fix is the same');
try("tls_ca_file '$dir/authority.crt'", "rediss://127.0.0.1:$strict_port");
$t->sql("CREATE USER MAPPING FOR PUBLIC SERVER z"
	  . " OPTIONS (tls_cert_file '$dir/mlcache.crt', tls_key_file '$dir/mlcache.key')");
is($t->sql("SELECT detail FROM mlcache.check_setup() WHERE item = 'server z'"),
	$good, 'with one we are not');
$t->sql('CREATE ROLE r; GRANT USAGE ON FOREIGN SERVER z TO r');
(undef, undef, $err) = $t->node->psql('postgres',
	"SET ROLE r; CREATE USER MAPPING FOR r SERVER z OPTIONS (tls_cert_file '/a', tls_key_file '/a')");
like($err, qr/only superusers may set tls_cert_file/, 'not everybody may name files');

make_certificate('expired', 'authority', 'IP:127.0.0.1', 0);
my $issued = time;

$t->wait_for('the end of the certificate', sub { time > $issued + 1 });
$t->sql("ALTER USER MAPPING FOR PUBLIC SERVER z OPTIONS (SET tls_cert_file '$dir/expired.crt', SET tls_key_file '$dir/expired.key')");
for my $protocol ('TLSv1.2', 'TLSv1.3')
{
	$strict->command('CONFIG', 'SET', 'tls-protocols', $protocol);
	like($t->sql("SELECT detail, fix FROM mlcache.check_setup() WHERE item = 'server z'"),
		qr/tls_cert_file has expired\|Replace the certificate/, "$protocol: our expired certificate is named");
}
$t->sql("ALTER SERVER z OPTIONS (ADD cluster 'true')");
like(fix(), qr/^Replace the certificate/, 'also for a cluster');
$strict->command('CONFIG', 'SET', 'tls-cert-file', "$dir/expired.crt", 'tls-key-file', "$dir/expired.key");
like(fix(), qr/^Renew the certificate of Redis/, 'and so is that of Redis');

# ---------- no TLS there ----------

my $plain = MlcRedis->new('plain');
my $plain_port = MlcRedis::free_port();

$plain->start('--port', $plain_port);
like(try('', "rediss://127.0.0.1:$plain_port"), qr/did not finish the TLS handshake/, 'a server without TLS');
like(fix(), qr{url 'redis://}, 'the fix has the other scheme');
like(try('', "redis://127.0.0.1:$port"), qr/could not read from|does not speak/,
	'plain text to a server with TLS');
like(fix(), qr{url 'rediss://}, 'and so has this one');
try('', "redis://127.0.0.1:$plain_port");
$t->sql("CREATE USER MAPPING FOR PUBLIC SERVER z OPTIONS (password 'needless')");
like(fix(), qr/DROP password/, 'a password for a Redis that has none');
try("sentinel 'main'", "redis://127.0.0.1:$plain_port");
$t->sql("CREATE USER MAPPING FOR PUBLIC SERVER z OPTIONS (sentinel_username 'nobody', sentinel_password 'wrong')");
like(fix(), qr/sentinel_password/, 'the fix for a sentinel that refuses names its password');
my $mute = IO::Socket::INET->new(Listen => 128, LocalAddr => '127.0.0.1') or die $!;
like(try("connect_timeout '300'", 'rediss://127.0.0.1:' . $mute->sockport),
	qr/did not finish the TLS handshake within 300 ms/, 'a server that says nothing');
(undef, undef, $err) = $t->node->psql('postgres',
	"CREATE SERVER b $wrapper (url 'redis://127.0.0.1', tls_ca_file '/a')");
like($err, qr/"tls_ca_file" needs a url that begins with rediss:/, 'no option without TLS');

$t->sql('DROP SERVER z CASCADE');
$t->stop;
done_testing();
