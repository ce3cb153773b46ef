import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.retry.RetryOneTime;
import org.apache.zookeeper.data.Stat;

/** Adds a server for test_reconfig_clients.py. The arguments are an address, the superuser's credentials, and the server's line. */
public class CuratorReconfig {
    public static void main(String[] arguments) throws Exception {
        var builder = CuratorFrameworkFactory.builder().connectString(arguments[0]).retryPolicy(new RetryOneTime(100));
        try (var client = builder.authorization("digest", arguments[1].getBytes()).build()) {
            client.start();
            var stat = new Stat();
            client.getConfig().storingStatIn(stat).forEnsemble();
            client.reconfig().joining(arguments[2]).fromConfig(stat.getMzxid()).forEnsemble();
        }
    }
}
