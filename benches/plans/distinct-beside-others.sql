select o_custkey, count(distinct o_clerk) as clerks, count(*) as orders, avg(o_totalprice) as price
from orders group by o_custkey
