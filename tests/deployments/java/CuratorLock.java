import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.leader.LeaderSelector;
import org.apache.curator.framework.recipes.leader.LeaderSelectorListenerAdapter;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.framework.recipes.locks.InterProcessReadWriteLock;
import org.apache.curator.framework.recipes.locks.InterProcessSemaphoreV2;
import org.apache.curator.retry.RetryForever;
import org.apache.zookeeper.CreateMode;

/**
 * Uses one of Curator's recipes, for test_shared_*.py: {@code SERVERS PATH [lock|read|write|lead|rations]}. Each line of the
 * input is a command, and is answered with {@code true} or {@code false}.
 */
public class CuratorLock {
    public static void main(String[] arguments) throws Exception {
        var client = CuratorFrameworkFactory.newClient(arguments[0], new RetryForever(100));
        client.start();
        var recipe = arguments.length > 2 ? arguments[2] : "lock";
        var commands = new BufferedReader(new InputStreamReader(System.in));
        if (recipe.equals("lead")) {
            lead(client, arguments[1], commands);
        }
        if (recipe.equals("rations")) {
            // Each line takes one of the three permits of the tool `contender`, and returns it.
            var semaphore = new InterProcessSemaphoreV2(client, arguments[1] + "/semaphore", 3);
            while (commands.readLine() != null) {
                var lease = semaphore.acquire();
                var mark = client.create().creatingParentsIfNeeded().withMode(CreateMode.EPHEMERAL_SEQUENTIAL).forPath(arguments[1] + "/holders/c");
                var holders = client.getChildren().forPath(arguments[1] + "/holders").size();
                client.delete().forPath(mark);
                lease.close();
                System.out.println(holders <= 3);
            }
        }
        InterProcessMutex lock = switch (recipe) {
            case "read" -> new InterProcessReadWriteLock(client, arguments[1]).readLock();
            case "write" -> new InterProcessReadWriteLock(client, arguments[1]).writeLock();
            default -> new InterProcessMutex(client, arguments[1]);
        };
        for (var command = commands.readLine(); command != null; command = commands.readLine()) {
            switch (command) {
                case "acquire" -> lock.acquire();
                case "release" -> lock.release();
                case "try" -> {
                    System.out.println(lock.acquire(0, TimeUnit.SECONDS));
                    continue;
                }
                default -> throw new IllegalArgumentException(command);
            }
            System.out.println(true);
        }
        client.close();
    }

    /** The commands are {@code acquire} and {@code release}, in turn. */
    static void lead(CuratorFramework client, String path, BufferedReader commands) throws Exception {
        while (commands.readLine() != null) {
            var ended = new Semaphore(0);
            var selector = new LeaderSelector(client, path, new LeaderSelectorListenerAdapter() {
                @Override
                public void takeLeadership(CuratorFramework leader) throws Exception {
                    System.out.println(true);
                    commands.readLine();
                    ended.release();
                }
            });
            selector.start();
            ended.acquire();
            System.out.println(true);
        }
    }
}
