select n, count(*) as orders from orders join range(400000, 560000, 200) t(n) on o_totalprice > n
group by n
